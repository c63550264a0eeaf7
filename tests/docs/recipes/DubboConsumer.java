import inventory.v1.Inventory;
import inventory.v1.InventoryV1.ReserveRequest;

/** Calls the guide's service at the address of its argument, and prints the results. */
public class DubboConsumer {
  public static void main(String[] args) {
    Inventory inventory = Inventory.at(args[0]);
    for (int quantity : new int[] {3, 11}) {
      ReserveRequest request = ReserveRequest.newBuilder().setSku("soap").setQuantity(quantity).build();
      try {
        System.out.println("left: " + inventory.Reserve(request).getLeft());
      } catch (RuntimeException error) {
        System.out.println("failed: " + error.getMessage());
      }
    }
    System.exit(0);
  }
}
