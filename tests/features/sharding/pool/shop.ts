/** A sharded shop, and its twin in one plain database. */
import { randomUUID } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { byHash, shards } from '../../../../src/api/data.ts'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'

export type Engine = 'postgres' | 'mysql' | 'mariadb'
export type Shop = Awaited<ReturnType<typeof openShop>>

export interface ShopOptions {
  /** The number of physical tables of orders and of order_items. 0 gives plain tables. Default 2. */
  readonly tableShards?: number
  /** More DDL for every database and for the twin. */
  readonly schema?: readonly string[]
  /** More options of `shards`. `tables` and `broadcast` are added to those of the shop. */
  readonly shards?: Record<string, unknown>
  /** For the real pools. */
  readonly client?: object
  /** Loads pg and mysql2. */
  readonly require?: NodeJS.Require
}

export const range = (count: number, from = 1) =>
  Array.from({ length: count }, (_, at) => at + from)

export const rowsOf = async (client, text: string, values?: unknown[]) =>
  client.query(text, values).then((result) => result.rows ?? result[0])

function schemaOf(engine: Engine, tableShards: number): string[] {
  const time = engine === 'postgres' ? 'timestamp(3)' : 'datetime(3)'
  const json = engine === 'postgres' ? 'jsonb' : 'json'
  return [
    'CREATE TABLE products (id int PRIMARY KEY, name varchar(40) NOT NULL, price decimal(10, 2) NOT NULL)',
    `CREATE TABLE users (id int PRIMARY KEY, email varchar(60) NOT NULL, name varchar(40), profile ${json})`,
    ...(tableShards ? range(tableShards, 0).map((at) => `_${at}`) : ['']).flatMap((suffix) => [
      `CREATE TABLE orders${suffix} (id int PRIMARY KEY, user_id int NOT NULL, status varchar(12) NOT NULL DEFAULT 'new',
        cents int NOT NULL DEFAULT 0, created_at ${time} NOT NULL DEFAULT '2024-06-01 00:00:00',
        FOREIGN KEY (user_id) REFERENCES users (id))`,
      `CREATE TABLE order_items${suffix} (id bigint PRIMARY KEY, order_id int NOT NULL, user_id int NOT NULL, product_id int NOT NULL,
        quantity int NOT NULL, FOREIGN KEY (order_id) REFERENCES orders${suffix} (id) ON DELETE CASCADE,
        FOREIGN KEY (product_id) REFERENCES products (id))`,
    ]),
  ]
}

/** `notes` is not sharded, and is in the database `a`. */
const notes = 'CREATE TABLE notes (id int PRIMARY KEY, body varchar(40))'
const products = `INSERT INTO products VALUES ${range(5).map((id) => `(${id}, 'product ${id}', ${id}.25)`)}`

/** Users are 1 to 8. Up to user 7, user 2 has the orders 21 to 23, and order 21 has the items 211 and 212. */
function rowsOfUser(user: number, table: (name: string, order: number) => string): string[] {
  const name = user === 4 ? 'NULL' : `'user ${user}'`
  return [
    `INSERT INTO users VALUES (${user}, 'u${user}@example.com', ${name}, '{"tier": ${user % 3}}')`,
    ...range(user === 8 ? 0 : 3, 10 * user + 1).flatMap((id) => [
      `INSERT INTO ${table('orders', id)} VALUES (${id}, ${user}, '${['new', 'paid', 'sent'][id % 3]}', ${((id * 37) % 101) * 10},
        '2024-0${id % 10}-1${user} 12:30:00.250')`,
      `INSERT INTO ${table('order_items', id)} VALUES ${range(2).map((at) => `(${10 * id + at}, ${id}, ${user}, ${((id + user + at) % 5) + 1}, ${at})`)}`,
    ]),
  ]
}

export async function createDatabase(
  engine: Engine,
  serverUrl: string,
  options: ShopOptions,
  schema,
) {
  const { require = createRequire(import.meta.url), client } = options
  const connect = (url: string) =>
    engine === 'postgres'
      ? new (require('pg').Pool)({ connectionString: url, max: 5, ...client }).on('error', () => {})
      : require('mysql2/promise').createPool({ uri: url, connectionLimit: 5, ...client })
  async function administer(text: string) {
    const admin = connect(serverUrl)
    await admin.query(text).finally(() => admin.end())
  }
  const name = `pool_${randomUUID().slice(0, 8)}`
  await administer(`CREATE DATABASE ${name}`)
  const url = Object.assign(new URL(serverUrl), { pathname: name }).href
  const pool = connect(url)
  for (const text of [...schema, ...(options.schema ?? [])]) await pool.query(text)
  async function drop() {
    await pool.end()
    await administer(`DROP DATABASE ${name}${engine === 'postgres' ? ' WITH (FORCE)' : ''}`)
  }
  return { url, pool, drop }
}

export async function openShop(engine: Engine, serverUrl: string, options: ShopOptions = {}) {
  const { tableShards: count = 2 } = options
  const create = (schema) => createDatabase(engine, serverUrl, options, schema)
  const twin = await create([...schemaOf(engine, 0), notes])
  const a = await create([...schemaOf(engine, count), notes])
  const b = await create(schemaOf(engine, count))
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-pool-'))
  const node = holdfast({
    namespace: `test-${randomUUID().slice(0, 8)}`,
    otherwise: sqlite(join(folder, 'node.db')),
    observe: [],
  })
  const driver = { postgres, mysql, mariadb }[engine]
  const byUser = (key) =>
    count ? { key: 'user_id', tableShards: { count, key, by: 'modulo' } } : 'user_id'
  const definition = {
    databases: { a: driver(a.pool), b: driver(b.pool) },
    placement: byHash({ buckets: 8 }),
    defaultDatabase: 'a',
    ...options.shards,
    tables: {
      users: 'id',
      orders: byUser('id'),
      order_items: byUser('order_id'),
      ...options.shards?.tables,
    },
    broadcast: ['products', ...(options.shards?.broadcast ?? [])],
  }
  const shop = shards(node, 'shop', definition)
  await node.start()
  const physical = (table: string) => [
    ...new Set(range(8).flatMap((user) => shop.shard(user).tables(table))),
  ]
  const sharded = ['order_items', 'orders', 'users']

  /** Restores the first rows. */
  async function reset() {
    for (const table of [...sharded, 'products', 'notes'])
      await twin.pool.query(`DELETE FROM ${table}`)
    for (const table of sharded.flatMap(physical))
      for (const { pool } of [a, b]) await pool.query(`DELETE FROM ${table}`)
    await a.pool.query('DELETE FROM notes')
    await twin.pool.query(products)
    await shop.broadcast((tx) => tx.query('DELETE FROM products').then(() => tx.query(products)))
    for (const user of range(8)) {
      for (const text of rowsOfUser(user, (name) => name)) await twin.pool.query(text)
      await shop.shard(user).transaction(async (tx) => {
        for (const text of rowsOfUser(user, shop.shard(user).table)) await tx.query(text)
      })
    }
  }

  /** The rows of the five tables, read from the real pools. Not during a resharding. */
  async function tables() {
    async function read(databases, names) {
      const text = names.map((name) => `SELECT * FROM ${name}`).join(' UNION ALL ')
      const parts = await Promise.all(databases.map(({ pool }) => rowsOf(pool, text)))
      return parts.flat().sort((one, other) => one.id - other.id)
    }
    const [actual, expected] = [{}, {}]
    for (const [label, table, databases] of [
      ...sharded.map((table) => [table, table, [a, b]]),
      ['products in a', 'products', [a]],
      ['products in b', 'products', [b]],
      ['notes', 'notes', [a]],
    ]) {
      actual[label] = await read(databases, sharded.includes(table) ? physical(table) : [table])
      expected[label] = await read([twin], [table])
    }
    return { actual, expected }
  }

  await reset()
  const usersOf = async ({ pool }) =>
    (await rowsOf(pool, 'SELECT id FROM users ORDER BY id')).map(({ id }) => id)
  return {
    engine,
    node,
    shop,
    definition,
    folder,
    reset,
    tables,
    twin: twin.pool,
    real: { a: a.pool, b: b.pool },
    urls: { twin: twin.url, a: a.url, b: b.url },
    /** At the start. */
    usersIn: { a: await usersOf(a), b: await usersOf(b) },
    async close() {
      await node.stop({ drainMs: 0 })
      await Promise.all([twin, a, b].map(({ drop }) => drop()))
      rmSync(folder, { recursive: true, force: true })
    },
  }
}
