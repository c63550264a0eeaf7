import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import java.net.InetSocketAddress;
import java.util.concurrent.ThreadPoolExecutor;
import org.apache.rocketmq.broker.BrokerController;
import org.apache.rocketmq.common.BrokerConfig;
import org.apache.rocketmq.common.MQVersion;
import org.apache.rocketmq.common.TopicConfig;
import org.apache.rocketmq.common.namesrv.NamesrvConfig;
import org.apache.rocketmq.namesrv.NamesrvController;
import org.apache.rocketmq.proxy.ProxyStartup;
import org.apache.rocketmq.proxy.config.ConfigurationManager;
import org.apache.rocketmq.proxy.grpc.GrpcServerBuilder;
import org.apache.rocketmq.proxy.grpc.v2.GrpcMessagingApplication;
import org.apache.rocketmq.proxy.processor.DefaultMessagingProcessor;
import org.apache.rocketmq.proxy.processor.MessagingProcessor;
import org.apache.rocketmq.proxy.service.cert.TlsCertificateManager;
import org.apache.rocketmq.remoting.netty.NettyClientConfig;
import org.apache.rocketmq.remoting.netty.NettyServerConfig;
import org.apache.rocketmq.remoting.protocol.RemotingCommand;
import org.apache.rocketmq.remoting.protocol.subscription.SubscriptionGroupConfig;
import org.apache.rocketmq.store.config.MessageStoreConfig;
import org.apache.rocketmq.store.ha.DefaultHAService;

/**
 * A name server, a broker and a gRPC proxy, with the topic "orders" and the group "billing". RocketMQ's own programs bind the
 * ports of the proxy and of replication to every address, and have no setting against that.
 */
public class RocketmqServer {
  /** The test registers it as the broker's HAService. */
  public static class WithoutReplication extends DefaultHAService {
    @Override
    public void start() {}
  }

  static class LoopbackGrpc extends GrpcServerBuilder {
    LoopbackGrpc(ThreadPoolExecutor executor, int port) {
      super(executor, port, new TlsCertificateManager());
      serverBuilder = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", port)).executor(executor);
    }
  }

  static NettyServerConfig loopback(String port) {
    NettyServerConfig config = new NettyServerConfig();
    config.setBindAddress("127.0.0.1");
    config.setListenPort(Integer.parseInt(port));
    return config;
  }

  static BrokerController startBroker(String port, String nameServerPort) throws Exception {
    BrokerConfig config = new BrokerConfig();
    config.setBrokerName("broker");
    config.setBrokerIP1("127.0.0.1");
    config.setBrokerIP2("127.0.0.1");
    config.setNamesrvAddr("127.0.0.1:" + nameServerPort);
    MessageStoreConfig store = new MessageStoreConfig();
    store.setMappedFileSizeCommitLog(16 << 20);
    BrokerController broker = new BrokerController(config, loopback(port), new NettyClientConfig(), store);
    if (!broker.initialize()) throw new IllegalStateException("the broker did not initialize");
    broker.getTopicConfigManager().updateTopicConfig(new TopicConfig("orders", 2, 2, 6));
    SubscriptionGroupConfig group = new SubscriptionGroupConfig();
    group.setGroupName("billing");
    broker.getSubscriptionGroupManager().updateSubscriptionGroupConfig(group);
    broker.start();
    return broker;
  }

  /** Its arguments are the ports of the name server, the broker and the proxy. The broker also takes the second below its own. */
  public static void main(String[] args) throws Exception {
    System.setProperty(RemotingCommand.REMOTING_VERSION_KEY, Integer.toString(MQVersion.CURRENT_VERSION));
    NamesrvController nameServer = new NamesrvController(new NamesrvConfig(), loopback(args[0]), new NettyClientConfig());
    nameServer.initialize();
    nameServer.start();
    BrokerController broker = startBroker(args[1], args[0]);

    ConfigurationManager.initEnv();
    ConfigurationManager.initConfig();
    MessagingProcessor processor = DefaultMessagingProcessor.createForLocalMode(broker);
    processor.start();
    GrpcMessagingApplication application = GrpcMessagingApplication.create(processor);
    application.start();
    new LoopbackGrpc(ProxyStartup.createServerExecutor(), Integer.parseInt(args[2]))
        .addService(application)
        .configInterceptor()
        .build()
        .start();
  }
}
