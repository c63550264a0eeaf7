package shop;

/** The service of the guide's shipping.proto. */
public interface Shipping {
  Arrival Estimate(Parcel parcel);
}
