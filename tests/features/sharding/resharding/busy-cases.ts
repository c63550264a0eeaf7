/**
 * Keys that are written throughout their move. A write precedes each step of the mover, and is repeated in a reference
 * database, which the target must equal in the end.
 */
import { expect, it } from 'vitest'
import { byHash, type ShardsOptions } from '../../../../src/api/data.ts'
import type { Connected } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import {
  committed,
  countIn,
  hasState,
  hooked,
  inTurn,
  isMysql,
  moving,
  numbers,
  rowsIn,
} from './moving.ts'
import { asApp } from './postgres-cases.ts'

interface Load {
  readonly tables: Record<string, string>
  readonly schema: readonly string[]
  readonly rows: readonly string[]
  /** The key and the statements of the nth transaction. */
  write(n: number): readonly [key: number, ...statements: string[]]
  /** On Postgres, the mover is the owner of the tables, for which foreign keys stay enforced. */
  readonly isOwner?: boolean
  readonly writer?: Partial<ShardsOptions<unknown>>
  /** Gets the statements of the mover. */
  onQuery?(text: string): void
}

const watched = (database: Connected, onQuery: (text: string) => void): Connected => ({
  ...database,
  async session() {
    const session = await database.session()
    function query(text: string, values: unknown) {
      onQuery(text)
      return session.tx.query(text, values)
    }
    return { ...session, tx: { query } }
  },
})

/** @returns how often a writer or the mover asked for a whole key, once the target had all keys. */
async function moveUnderLoad(fixture: Fixture, load: Load): Promise<number> {
  const { tables, schema, rows } = load
  const { a, b, start } = await moving(fixture, tables, schema, rows)
  const { reference } = await fixture.databases(['reference'], ...schema, ...rows)
  const owned = Object.keys(tables)
  const databases = load.isOwner
    ? { a: await asApp(fixture, a, owned), b: await asApp(fixture, b, owned) }
    : { a, b }
  const placement = byHash({ buckets: 1 })
  const keys = await countIn(a, `(SELECT DISTINCT tenant FROM ${owned[0]}) tenants`)
  let [writes, wholeKeys, hasAllKeys] = [0, 0, false]
  let queue = Promise.resolve()
  async function write(): Promise<void> {
    const logged = () => countIn(a, 'holdfast_shard_change WHERE bucket >= 0')
    if (hasAllKeys) wholeKeys += await logged()
    if (!(await hasState(a, 'leaving'))) return
    hasAllKeys ||= (await logged()) === 0 && (await countIn(a, 'holdfast_shard_copied')) >= keys
    const [key, ...statements] = load.write(writes++)
    await writer.shard(key).transaction((tx) => inTurn(tx, statements))
    await reference.transaction((tx) => inTurn(tx, statements))
  }
  const busy = (database: Connected) =>
    hooked(load.onQuery ? watched(database, load.onQuery) : database, () => {
      queue = queue.then(write)
      return queue
    })
  const moverDatabases = { a: busy(databases.a), b: busy(databases.b) }
  const writer = fixture.open({ tables, placement, databases, ...load.writer })
  const { resharding } = await start({ placement, databases, moverDatabases, timeoutMs: 120_000 })
  const end = await resharding.run({ databases: ['b'], pauseMaxMs: 60_000 }, { id: 'move' })
  expect(end).toEqual(committed)
  expect((await resharding.find('move'))?.steps).toMatchObject([{ attempts: 1 }])
  expect(writes).toBeGreaterThan(10)
  for (const table of owned) {
    const select = `SELECT * FROM ${table}`
    expect(await rowsIn([b], select)).toEqual(await rowsIn([reference], select))
    expect(await countIn(a, table)).toBe(0)
  }
  expect(await countIn(a, 'holdfast_shard_row')).toBe(0)
  return wholeKeys
}

const events = 'CREATE TABLE events (tenant INT, id INT, amount INT, PRIMARY KEY (tenant, id))'

const ledger = (count: number): Load => ({
  tables: { events: 'tenant' },
  schema: [events],
  rows: [`INSERT INTO events SELECT n % 2, n, 0 FROM ${numbers(count)}`],
  write: (n) => [
    n % 2,
    `UPDATE events SET amount = amount + 1 WHERE tenant = ${n % 2} AND id = ${(n * 7_919) % count}`,
    `DELETE FROM events WHERE tenant = ${n % 2} AND id = ${(n * 4_001) % count}`,
    `UPDATE events SET id = -id WHERE tenant = ${n % 2} AND id = ${(n * 2_003) % count}`,
    `INSERT INTO events VALUES (${n % 2}, ${count + n}, 0)`,
  ],
})

/** Cascades over two generations, a self-reference, and a root row that always refers to the newest order. */
const shop = (engine: string, count: number): Load => ({
  tables: { tenants: 'tenant', orders: 'tenant', items: 'tenant', notes: 'tenant' },
  schema: [
    `CREATE TABLE tenants (tenant INT PRIMARY KEY, newest INT ${engine === 'sqlite' ? 'REFERENCES orders' : ''})`,
    `CREATE TABLE orders (id INT PRIMARY KEY, tenant INT, replaces INT, cents INT,
      FOREIGN KEY (tenant) REFERENCES tenants (tenant), FOREIGN KEY (replaces) REFERENCES orders (id) ON DELETE SET NULL)`,
    'CREATE TABLE items (id INT PRIMARY KEY, tenant INT, order_id INT, FOREIGN KEY (order_id) REFERENCES orders (id) ON DELETE CASCADE ON UPDATE CASCADE)',
    'CREATE TABLE notes (tenant INT, item_id INT, FOREIGN KEY (item_id) REFERENCES items (id) ON DELETE CASCADE)',
    'CREATE INDEX items_by_order ON items (order_id)',
    'CREATE INDEX orders_by_replaced ON orders (replaces)',
    ...(engine === 'sqlite'
      ? []
      : ['ALTER TABLE tenants ADD FOREIGN KEY (newest) REFERENCES orders (id)']),
  ],
  rows: [
    'INSERT INTO tenants VALUES (1, NULL)',
    `INSERT INTO orders SELECT n, 1, NULL, 0 FROM ${numbers(count)}`,
    'UPDATE orders SET replaces = id + 1 WHERE id % 4 = 0',
    'INSERT INTO items SELECT id, 1, id FROM orders',
    'INSERT INTO notes SELECT 1, id FROM items WHERE id < 600',
  ],
  write: (n) => [
    1,
    `INSERT INTO orders VALUES (${count + n}, 1, NULL, 0)`,
    `INSERT INTO items VALUES (${count + n}, 1, ${count + n})`,
    `UPDATE tenants SET newest = ${count + n}`,
    `DELETE FROM orders WHERE id = ${4 * n + 1} AND id < ${count}`,
    `UPDATE orders SET id = -id WHERE id = ${4 * n + 2} AND id < ${count}`,
    `UPDATE orders SET cents = cents + 1 WHERE id = ${(n * 7_919) % count}`,
  ],
})

export function cascadeCase(fixture: Fixture): void {
  it('OR-2: cascades and changed primary keys arrive', async () => {
    const load = { ...shop(fixture.engine, 800), isOwner: fixture.engine === 'postgres' }
    await moveUnderLoad(fixture, load)
  }, 240_000)
}

export function comparisonCase(fixture: Fixture): void {
  it('OR-5: verifies a large key that is always written without reading its rows again', async () => {
    const reads: string[] = []
    const onQuery = (text: string) => void (/ AS id, .* AS tuple /.test(text) && reads.push(text))
    expect(await moveUnderLoad(fixture, { ...ledger(11_000), onQuery })).toBe(0)
    expect(reads).toEqual([])
  }, 240_000)
}

export function busyCases(fixture: Fixture): void {
  it('OR-2: two large keys that are always written move without a second copy', async () => {
    expect(await moveUnderLoad(fixture, ledger(11_000))).toBe(0)
  }, 240_000)

  cascadeCase(fixture)

  it('OR-2: a writer without the guard logs no rows, and loses no write', async () => {
    await moveUnderLoad(fixture, { ...ledger(200), writer: { guard: false } })
  }, 240_000)
}

const primaryKeys: Record<string, Record<string, (n: string) => string>> = {
  postgres: {
    BYTEA: (n) => `int4send(${n}) || '\\x5c27'`,
    TIMESTAMPTZ: (n) => `'2024-03-04 05:06:07.000008+00'::timestamptz + ${n} * interval '1 hour'`,
    TEXT: (n) => `'订单 '' \\ ?,' || ${n}`,
  },
  mysql: {
    'VARBINARY(20)': (n) => `CONCAT(x'00ff27', ${n})`,
    'TIMESTAMP(6)': (n) => `FROM_UNIXTIME(1700000000.000008 + ${n} * 3600)`,
    'VARCHAR(40) CHARSET gbk': (n) => `CONCAT('订单 '' ?,', ${n})`,
    "ENUM('z', '订单', 'a')": (n) => `1 + ${n} % 3`,
  },
  sqlite: {
    BLOB: (n) => `CAST('a''' || ${n} AS BLOB)`,
    REAL: (n) => `${n} / 3.0`,
    TEXT: (n) => `'订单 '' returning ?,' || ${n}`,
  },
}

export function moreBusyCases(fixture: Fixture): void {
  const { engine } = fixture
  const family = isMysql(engine) ? 'mysql' : engine

  it.each(engine === 'postgres' ? [false, true] : [false])(
    'OR-2: a large key with cascades moves while it is written (enforced: %s)',
    async (isOwner) => {
      expect(await moveUnderLoad(fixture, { ...shop(engine, 6_000), isOwner })).toBe(0)
    },
    240_000,
  )

  it.each(Object.entries(primaryKeys[family] ?? {}))(
    'OR-2: rows are found by a primary key with %s, whatever the settings of the writer',
    async (type, nameOf) => {
      const zone = {
        postgres: "SET LOCAL timezone = 'Asia/Shanghai'; SET LOCAL datestyle = 'SQL, DMY'",
        mysql: "SET time_zone = '+08:00'",
      }[family]
      const wholeKeys = await moveUnderLoad(fixture, {
        tables: { things: 'tenant' },
        schema: [
          `CREATE TABLE things (tenant INT, name ${type}, id INT, amount INT, PRIMARY KEY (tenant, name, id))`,
        ],
        rows: [`INSERT INTO things SELECT 1, ${nameOf('n')}, n, 0 FROM ${numbers(5_500)}`],
        write: (n) => [
          1,
          ...(zone ? [zone] : []),
          `UPDATE things SET amount = 1 WHERE id = ${(n * 7_919) % 5_500}`,
          `DELETE FROM things WHERE id = ${(n * 4_001) % 5_500}`,
          ...(family === 'mysql' ? ['SET time_zone = DEFAULT'] : []),
        ],
      })
      expect(wholeKeys).toBe(0)
    },
    240_000,
  )

  it.each([40, 6_000])(
    'OR-2: unique values pass between %i rows, and between keys',
    async (count) => {
      await moveUnderLoad(fixture, {
        tables: { seats: 'tenant' },
        schema: ['CREATE TABLE seats (id INT PRIMARY KEY, tenant INT, code INT UNIQUE)'],
        rows: [
          `INSERT INTO seats SELECT n, CASE WHEN n % 10 = 0 THEN 2 ELSE 1 END, n FROM ${numbers(count)}`,
        ],
        // Each row takes the code that the one before has given up.
        write(n) {
          const id = (step: number): number => (step * 7_919) % count
          const code = n === 0 ? -1 : id(n - 1)
          const update = `UPDATE seats SET code = ${n < count ? code : -n} WHERE id = ${id(n)}`
          return [id(n) % 10 === 0 ? 2 : 1, update]
        },
      })
    },
    240_000,
  )

  it.runIf(engine !== 'postgres')(
    'OR-2: a row that REPLACE has displaced is gone',
    async () => {
      await moveUnderLoad(fixture, {
        tables: { seats: 'tenant' },
        schema: ['CREATE TABLE seats (id INT PRIMARY KEY, tenant INT, code INT UNIQUE)'],
        rows: [`INSERT INTO seats SELECT n, 1, n FROM ${numbers(500)}`],
        write: (n) => [
          1,
          `REPLACE INTO seats VALUES (-1, 1, ${n})`,
          'DELETE FROM seats WHERE id = -1',
        ],
      })
    },
    240_000,
  )

  it('OR-2: many small keys in many tables move while they are written', async () => {
    const names = Array.from({ length: 12 }, (_, at) => `events_${at}`)
    const wholeKeys = await moveUnderLoad(fixture, {
      tables: Object.fromEntries(names.map((name) => [name, 'tenant'])),
      schema: names.map((name) => events.replace('events', name)),
      rows: names.map((name) => `INSERT INTO ${name} SELECT n % 300, n, 0 FROM ${numbers(900)}`),
      write: (n) => [
        (n * 7) % 300,
        ...names.map(
          (name) => `UPDATE ${name} SET amount = amount + 1 WHERE tenant = ${(n * 7) % 300}`,
        ),
      ],
    })
    expect(wholeKeys).toBeLessThan(100)
  }, 240_000)

  it('OR-4: a large key that was updated at the source after its last copy is kept', async () => {
    const { tables, schema, rows } = ledger(11_000)
    const { a, b, start } = await moving(fixture, tables, schema, rows)
    let written: Promise<unknown> | undefined
    async function update(): Promise<void> {
      if (!written && (await hasState(a, 'left')))
        written ??= a.ask('UPDATE events SET amount = 5 WHERE id = 9001')
      await written
    }
    const { run } = await start({ databases: { a: hooked(a, update), b } })
    expect(await run()).toMatchObject({ reason: expect.stringContaining('"1" that were updated') })
    expect(await countIn(a, 'events WHERE amount = 5')).toBe(1)
  }, 240_000)
}
