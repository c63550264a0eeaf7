/** Seeded broadcasts beside one plain database: cascades, swapped keys, self-references, triggers and savepoints. */
import { expect } from 'vitest'
import type { Engine, Fixture } from '../fixture.ts'
import { inTurn, isMysql, rowsIn } from '../resharding/moving.ts'
import { openShop, randomText, serial, tenants, touch, trigger } from './shop.ts'

function schemaOf(engine: Engine, hasTriggers: boolean): string[] {
  const refers = (column: string, target: string, actions: string): string =>
    `FOREIGN KEY (${column}) REFERENCES ${target} ${actions}`
  const cascades = 'ON UPDATE CASCADE ON DELETE CASCADE'
  const tables = [
    `CREATE TABLE kinds (id INT PRIMARY KEY, code INT UNIQUE, parent INT, token VARCHAR(40) DEFAULT (${randomText(engine)}),
      ${refers('parent', 'kinds (id)', 'ON DELETE CASCADE')})`,
    `CREATE TABLE products (id INT PRIMARY KEY, kind INT, price INT, ${refers('kind', 'kinds (id)', cascades)})`,
    `CREATE TABLE prices (id ${serial(engine)}, price INT, token VARCHAR(40))`,
    `CREATE TABLE orders (tenant INT PRIMARY KEY, product INT, code INT, notices INT, ${refers('product', 'products (id)', cascades)},
      ${refers('code', 'kinds (code)', 'ON UPDATE CASCADE ON DELETE SET NULL')})`,
    `CREATE TABLE gifts (tenant INT PRIMARY KEY, product INT, ${refers('product', 'products (id)', 'ON UPDATE CASCADE')})`,
    'CREATE TABLE stock (tenant INT, product INT)',
  ]
  if (!hasTriggers) return tables
  const notice = 'UPDATE orders SET notices = notices + NEW.price'
  const audit = `INSERT INTO prices (price, token) VALUES (NEW.price, ${randomText(engine)})`
  const stock = 'INSERT INTO stock SELECT tenant, NEW.id FROM orders'
  return [
    ...tables,
    touch(engine, 'kinds', 'token'),
    trigger(engine, 'notice', 'AFTER UPDATE ON products', `${notice}; ${audit}`),
    trigger(engine, 'supply', 'AFTER INSERT ON products', stock),
  ]
}

function formsOf(engine: Engine): string[] {
  const mysql = isMysql(engine)
  const upsert = mysql ? 'ON DUPLICATE KEY UPDATE' : 'ON CONFLICT (id) DO UPDATE SET'
  const swap = (table: string, column: string): string =>
    `UPDATE ${table} SET ${column} = 99 WHERE ${column} = 1; UPDATE ${table} SET ${column} = 1 WHERE ${column} = 3; UPDATE ${table} SET ${column} = 3 WHERE ${column} = 99`
  return [
    'UPDATE products SET price = price + 1 WHERE id <= ?',
    'UPDATE products SET kind = ? WHERE id = ?',
    'UPDATE products SET id = id + 10 WHERE id >= ?',
    'UPDATE products SET price = price WHERE id = ?',
    'UPDATE kinds SET id = ? + 3 WHERE id = ?',
    'UPDATE kinds SET code = code + 10 WHERE id <= ?',
    'UPDATE kinds SET parent = ? WHERE id = ?',
    'UPDATE kinds SET id = id + 20, parent = parent + 20',
    'DELETE FROM products WHERE id = ?',
    'DELETE FROM products WHERE id = 2; INSERT INTO products VALUES (2, 3, 5)',
    'DELETE FROM kinds WHERE id = ?',
    'DELETE FROM kinds WHERE id > ?',
    'INSERT INTO kinds (id, code, parent) VALUES (31, 31, 32), (32, 32, 31)',
    mysql
      ? 'INSERT IGNORE INTO kinds (id, code) VALUES (?, ?), (7, 7)'
      : 'INSERT INTO kinds (id, code) VALUES (?, ?), (7, 7) ON CONFLICT DO NOTHING',
    `INSERT INTO products VALUES (?, 1, 1), (8, 2, 1) ${upsert} price = 2`,
    ...(engine === 'postgres' ? [] : ['REPLACE INTO products VALUES (?, 2, 7)']),
    'SAVEPOINT mine; DELETE FROM products WHERE id = 1; ROLLBACK TO SAVEPOINT mine',
    swap('products', 'id'),
    swap('kinds', 'code'),
  ]
}

const comparisons = {
  copied: [
    'SELECT id, code, parent FROM kinds',
    'SELECT * FROM products',
    'SELECT price FROM prices',
  ],
  sharded: ['SELECT * FROM orders', 'SELECT * FROM gifts', 'SELECT * FROM stock'],
}

const firstRows = [
  'UPDATE kinds SET parent = NULL',
  ...['products', 'kinds', 'prices'].map((table) => `DELETE FROM ${table}`),
  'INSERT INTO kinds (id, code, parent) VALUES (1, 1, NULL), (2, 2, NULL), (3, 3, NULL), (4, 4, 2)',
  `INSERT INTO products VALUES ${[1, 2, 3, 4, 5].map((id) => `(${id}, ${(id % 3) + 1}, 5)`)}`,
]
const orderOf = (tenant: number) => [tenant, (tenant % 4) + 1, (tenant % 3) + 1, 0]

function statementsOf(engine: Engine, seed: number): string[] {
  let state = seed * 7_919
  function pick(count: number): number {
    state = (state * 48_271) % 2_147_483_647
    return state % count
  }
  const forms = formsOf(engine)
  return Array.from({ length: pick(3) + 1 }, () => forms[pick(forms.length)] ?? '').flatMap(
    (form) => form.replaceAll('?', () => String(pick(6) + 1)).split('; '),
  )
}

/** Each broadcast must succeed or fail as in the plain database, and leave the same rows. @returns how many succeeded. */
export async function expectSameBroadcasts(
  fixture: Fixture,
  seeds: number,
  hasTriggers: boolean,
): Promise<number> {
  const schema = schemaOf(fixture.engine, hasTriggers)
  const { plain } = await fixture.databases(['plain'], ...schema)
  const { change, a, b, fill, expectEqualCopies, eventNames } = await openShop(fixture, schema, {
    tables: { orders: 'tenant', gifts: 'tenant', stock: 'tenant' },
    broadcast: ['kinds', 'products', 'prices'],
  })
  const inPlain = (...texts: string[]) => plain.transaction((tx) => inTurn(tx, texts))
  const errorOf = (call: Promise<unknown>) =>
    call.then(
      () => undefined,
      (error: Error) => error,
    )
  let successes = 0
  let isReset = false
  for (let seed = 1; seed <= seeds; seed++) {
    if (!isReset) {
      for (const { ask } of [plain, a, b])
        for (const table of ['orders', 'gifts', 'stock']) await ask(`DELETE FROM ${table}`)
      await Promise.all([inPlain(...firstRows), change(...firstRows)])
      await fill('orders', orderOf)
      await plain.ask(`INSERT INTO orders VALUES ${tenants.map((one) => `(${orderOf(one)})`)}`)
      // Only the copy has a row that forbids a deletion.
      for (const { ask } of [plain, b]) await ask('INSERT INTO gifts VALUES (1, 5)')
    }
    const texts = statementsOf(fixture.engine, seed)
    const [expected, actual] = await Promise.all([
      errorOf(inPlain(...texts)),
      errorOf(change(...texts)),
    ])
    const subject = `seed ${seed}: ${texts.join('; ')}: ${(actual ?? expected)?.message}`
    expect(actual === undefined, subject).toBe(expected === undefined)
    for (const select of comparisons.copied)
      expect(await rowsIn([a], select), subject).toEqual(await rowsIn([plain], select))
    for (const select of comparisons.sharded)
      expect(await rowsIn([a, b], select), subject).toEqual(await rowsIn([plain], select))
    await expectEqualCopies()
    // A snapshot would hide that the events could not be repeated.
    expect(
      eventNames().filter((name) => name.startsWith('shard')),
      subject,
    ).toEqual([])
    isReset = expected !== undefined
    if (expected === undefined) successes++
  }
  return successes
}
