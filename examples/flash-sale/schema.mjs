/** The tables of the sale. The primary key of the orders allows one for each buyer. */
export const tables = [
  `CREATE TABLE IF NOT EXISTS sale_stock (
    sku VARCHAR(64) PRIMARY KEY,
    remaining INT UNSIGNED NOT NULL
  )`,
  `CREATE TABLE IF NOT EXISTS sale_orders (
    sku VARCHAR(64),
    buyer BIGINT,
    status ENUM('unpaid', 'paid', 'expired') NOT NULL,
    PRIMARY KEY (sku, buyer)
  )`,
]
