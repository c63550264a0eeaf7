package shop;

import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/** Serves both services of the guide through Triple, on the port of its argument. */
public class DubboProvider implements Prices, Shipping {
  public long quote(String sku, int quantity) {
    if (!sku.equals("soap")) throw new IllegalArgumentException("no price for " + sku);
    return 250L * quantity;
  }

  public Arrival Estimate(Parcel parcel) {
    return Arrival.newBuilder().setDays(parcel.getCountry().length()).build();
  }

  private static <T> ServiceConfig<T> service(Class<T> type) {
    ServiceConfig<T> service = new ServiceConfig<>();
    service.setInterface(type);
    service.setRef(type.cast(new DubboProvider()));
    return service;
  }

  public static void main(String[] args) {
    ProtocolConfig triple = new ProtocolConfig("tri", Integer.parseInt(args[0]));
    // For a host that begins with "127.", Dubbo binds every address. The test's hosts file maps this name to loopback.
    triple.setHost("loopback.test");
    DubboBootstrap.getInstance()
        .application(new ApplicationConfig("shop"))
        .registry(new RegistryConfig(RegistryConfig.NO_AVAILABLE))
        .protocol(triple)
        .service(service(Prices.class))
        .service(service(Shipping.class))
        .start()
        .await();
  }
}
