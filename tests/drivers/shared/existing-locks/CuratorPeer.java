import java.util.HashMap;
import java.util.Map;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryOneTime;

/** Arguments: the session timeout, and the server. */
class CuratorPeer extends Peer {
  private static CuratorFramework client;
  private final Map<String, InterProcessMutex> mutexes = new HashMap<>();

  public static void main(String[] args) throws Exception {
    client = CuratorFrameworkFactory.newClient(args[1], Integer.parseInt(args[0]), 15_000, new RetryOneTime(100));
    client.start();
    client.blockUntilConnected();
    new CuratorPeer().serve();
  }

  void lock(String name) throws Exception {
    mutexes.computeIfAbsent(name, path -> new InterProcessMutex(client, path)).acquire();
  }

  void unlock(String name) throws Exception {
    mutexes.get(name).release();
  }
}
