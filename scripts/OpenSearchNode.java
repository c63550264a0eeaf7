import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.opensearch.analysis.common.CommonAnalysisPlugin;
import org.opensearch.common.settings.Settings;
import org.opensearch.env.Environment;
import org.opensearch.node.InternalSettingsPreparer;
import org.opensearch.node.Node;
import org.opensearch.plugins.Plugin;
import org.opensearch.transport.Netty4Plugin;

/** Starts one OpenSearch node from its jars, for tests. Each argument is a setting: name=value. */
public class OpenSearchNode extends Node {
  OpenSearchNode(Environment environment) throws ClassNotFoundException {
    super(environment, plugins(), false);
  }

  /** The system property "plugin" names one more, whose jars are on the class path. */
  static List<Class<? extends Plugin>> plugins() throws ClassNotFoundException {
    List<Class<? extends Plugin>> plugins = new ArrayList<>(List.of(Netty4Plugin.class, CommonAnalysisPlugin.class));
    String other = System.getProperty("plugin");
    if (other != null) plugins.add(Class.forName(other).asSubclass(Plugin.class));
    return plugins;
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
