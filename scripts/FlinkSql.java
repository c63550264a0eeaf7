import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.TableEnvironment;

/** Runs the statements of a file on a Flink cluster inside this process, as `sql-client.sh -f FILE` does on a remote one. */
public class FlinkSql {
  public static void main(String[] args) throws Exception {
    Configuration settings = new Configuration();
    for (String name : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
      settings.setString(name, "127.0.0.1");
    }
    settings.setString("parallelism.default", "1");
    TableEnvironment tables = TableEnvironment.create(settings);
    for (String statement : Files.readString(Path.of(args[0])).split(";\\s*\\n")) {
      // SET belongs to the SQL client, and the planner does not take it.
      String[] parts = statement.strip().split("'");
      if (parts[0].equals("SET ")) tables.getConfig().set(parts[1], parts[3]);
      else tables.executeSql(statement).await();
    }
  }
}
