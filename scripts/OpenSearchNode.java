import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.stream.Stream;
import org.opensearch.Version;
import org.opensearch.common.settings.Settings;
import org.opensearch.env.Environment;
import org.opensearch.node.InternalSettingsPreparer;
import org.opensearch.node.Node;
import org.opensearch.plugins.PluginInfo;

/** Starts one OpenSearch node from its jars, for tests. Each argument is a setting: name=value. */
public class OpenSearchNode extends Node {
  OpenSearchNode(Environment environment) {
    super(environment, plugins(), false);
  }

  /** The system property "plugin" names one more, whose jars are on the class path. */
  static List<PluginInfo> plugins() {
    return Stream.of(
            "org.opensearch.transport.Netty4ModulePlugin",
            "org.opensearch.analysis.common.CommonAnalysisModulePlugin",
            System.getProperty("plugin"))
        .filter(Objects::nonNull)
        .map(name -> new PluginInfo(name, name, "1", Version.CURRENT, "25", name, List.of(), false))
        .toList();
  }

  public static void main(String[] arguments) throws Exception {
    Settings.Builder settings = Settings.builder();
    for (String argument : arguments) {
      String[] parts = argument.split("=", 2);
      settings.put(parts[0], parts[1]);
    }
    new OpenSearchNode(InternalSettingsPreparer.prepareEnvironment(settings.build(), Map.of(), null, () -> "one")).start();
    Thread.currentThread().join();
  }
}
