import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Arguments: the TTL, the URL, and `single` or `cluster`. */
class RedissonPeer extends Peer {
  private static RedissonClient client;

  public static void main(String[] args) throws Exception {
    var config = new Config();
    config.setLockWatchdogTimeout(Long.parseLong(args[0]));
    if (args[2].equals("cluster")) config.useClusterServers().addNodeAddress(args[1]);
    else config.useSingleServer().setAddress(args[1]);
    client = Redisson.create(config);
    new RedissonPeer().serve();
  }

  void lock(String name) {
    client.getLock(name).lock();
  }

  void unlock(String name) {
    client.getLock(name).unlock();
  }
}
