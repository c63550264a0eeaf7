/** The ten sharded tables of a shop, its catalogue, its first rows and its writes. Nothing in them depends on the time. */
import type { Engine } from '../fixture.ts'
import { isMysql, numbers } from './moving.ts'
import { trigger } from './schema-cases.ts'

const children = [
  'addresses',
  'carts',
  'orders',
  'items',
  'payments',
  'refunds',
  'shipments',
  'reviews',
  'audit',
]
export const shopTables: Readonly<Record<string, string>> = {
  customers: 'id',
  ...Object.fromEntries(children.map((table) => [table, 'customer_id'])),
}

const refers = (column: string, table: string, action = 'CASCADE'): string =>
  `FOREIGN KEY (${column}) REFERENCES ${table} (id) ON DELETE ${action}`

export function shopSchema(engine: Engine): string[] {
  const table = (name: string, columns: string): string =>
    `CREATE TABLE ${name} (id INT PRIMARY KEY, customer_id INT NOT NULL, ${columns})`
  const own = refers('customer_id', 'customers')
  const ofOrder = refers('order_id', 'orders')
  const [time, bytes] = engine === 'postgres' ? ['TIMESTAMPTZ', 'BYTEA'] : ['DATETIME(6)', 'BLOB']
  const audit = (row: string, what: string): string =>
    `INSERT INTO audit VALUES (${row}.customer_id, ${row}.id, '${what}')`
  const forbid = {
    sqlite: "SELECT RAISE(ABORT, 'append-only')",
    postgres: "RAISE 'append-only'",
    mysql: "IF @holdfast_resharding IS NULL THEN SIGNAL SQLSTATE '45000'; END IF",
  }[engine === 'mariadb' ? 'mysql' : engine]
  return [
    'CREATE TABLE products (id INT PRIMARY KEY)',
    `INSERT INTO products SELECT n FROM ${numbers(10)}`,
    `CREATE TABLE customers (id INT PRIMARY KEY, email VARCHAR(40) UNIQUE, placed INT NOT NULL,
      address_id INT ${engine === 'sqlite' ? 'REFERENCES addresses ON DELETE SET NULL' : ''})`,
    table('addresses', `is_default INT NOT NULL, ${own}`),
    ...(engine === 'sqlite'
      ? []
      : [`ALTER TABLE customers ADD ${refers('address_id', 'addresses', 'SET NULL')}`]),
    ...(isMysql(engine)
      ? [
          'ALTER TABLE addresses ADD default_of INT AS (IF(is_default = 1, customer_id, NULL)) VIRTUAL',
          'CREATE UNIQUE INDEX one_default ON addresses (default_of)',
        ]
      : ['CREATE UNIQUE INDEX one_default ON addresses (customer_id) WHERE is_default = 1']),
    table('carts', `content JSON, ${own}`),
    table(
      'orders',
      `address_id INT, placed_at ${time}, ${own}, ${refers('address_id', 'addresses', 'SET NULL')}`,
    ),
    table(
      'items',
      `order_id INT, product_id INT, units INT CHECK (units > 0), twice INT GENERATED ALWAYS AS (units * 2) STORED,
      ${ofOrder}, ${refers('product_id', 'products', 'RESTRICT')}`,
    ),
    table(
      'payments',
      `order_id INT, amount DECIMAL(20, 4), ${refers('order_id', 'orders', 'SET NULL')}`,
    ),
    table('refunds', `payment_id INT, ${refers('payment_id', 'payments', 'RESTRICT')}`),
    table('shipments', `order_id INT, label ${bytes}, ${ofOrder}`),
    table('reviews', `answer_to INT, ${own}, ${refers('answer_to', 'reviews')}`),
    'CREATE TABLE audit (customer_id INT NOT NULL, order_id INT, what VARCHAR(10))',
    ...children.map((name) => `CREATE INDEX ${name}_customer ON ${name} (customer_id)`),
    ...[
      'customers (address_id)',
      'orders (address_id)',
      'items (order_id)',
      'payments (order_id)',
      'refunds (payment_id)',
      'shipments (order_id)',
      'reviews (answer_to)',
    ].map((columns, at) => `CREATE INDEX referring_${at} ON ${columns}`),
    ...trigger(
      engine,
      'placed',
      'AFTER INSERT ON orders',
      `${audit('NEW', 'placed')};
      UPDATE customers SET placed = placed + 1 WHERE id = NEW.customer_id`,
    ),
    ...trigger(engine, 'dropped', 'AFTER DELETE ON orders', audit('OLD', 'dropped')),
    ...trigger(engine, 'forbid', 'BEFORE DELETE ON payments', forbid),
    ...Object.entries(engine === 'postgres' ? shopTables : {}).map(
      ([
        name,
        key,
      ]) => `ALTER TABLE ${name} ENABLE ROW LEVEL SECURITY; ALTER TABLE ${name} FORCE ROW LEVEL SECURITY;
        CREATE POLICY own ON ${name} USING (${key}::text = current_setting('app.customer', true))`,
    ),
  ]
}

const addOrder = (engine: Engine, id: string, customer: string, from = ''): string[] => [
  `INSERT INTO orders SELECT ${id}, ${customer}, NULL, '2026-03-29 02:30:00.123456' ${from}`,
  `INSERT INTO items (id, customer_id, order_id, product_id, units) SELECT ${id}, ${customer}, ${id}, ${id} % 10, 3 ${from}`,
  `INSERT INTO payments SELECT ${id}, ${customer}, ${id}, 1234567890123456.0001 ${from}`,
  `INSERT INTO shipments SELECT ${id}, ${customer}, ${id}, ${engine === 'postgres' ? "'\\x00ff27'" : "x'00ff27'"} ${from}`,
]

/** 30 rows for each of these customers. */
export function firstRows(engine: Engine, customers: readonly number[]): string[] {
  const orders = `FROM addresses, ${numbers(4)}`
  return [
    `INSERT INTO customers VALUES ${customers.map((id) => `(${id}, 'c${id}@example.com', 0, NULL)`)}`,
    'INSERT INTO addresses (id, customer_id, is_default) SELECT id, id, 1 FROM customers',
    'UPDATE customers SET address_id = id',
    `INSERT INTO carts SELECT id, id, '{"units": 9007199254740993}' FROM customers`,
    ...addOrder(engine, '(id * 4 + n)', 'id', orders),
    'INSERT INTO refunds SELECT id, customer_id, id FROM payments',
    'INSERT INTO reviews SELECT id * 2 + 1, id, NULL FROM customers',
    'INSERT INTO reviews SELECT id * 2, id, id * 2 + 1 FROM customers',
    'UPDATE orders SET address_id = customer_id',
  ]
}

/** The statements of one transaction. @param id is new in all tables. */
export function someWrite(engine: Engine, customer: number, id: number, kind: number): string[] {
  const own = `customer_id = ${customer}`
  return [
    addOrder(engine, String(id), String(customer)),
    [`DELETE FROM orders WHERE id = ${customer * 4 + (id % 4)}`],
    [
      `UPDATE addresses SET is_default = 0 WHERE ${own}`,
      `INSERT INTO addresses (id, customer_id, is_default) VALUES (${id}, ${customer}, 1)`,
      `DELETE FROM addresses WHERE id = ${customer}`,
    ],
    [
      `DELETE FROM reviews WHERE id = ${customer * 2 + 1}`,
      `UPDATE carts SET content = '[${id}]' WHERE ${own}`,
    ],
  ][kind % 4] as string[]
}
