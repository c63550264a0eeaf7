// The pool of 2 databases with 16 tables each, beside the bare client on the same physical tables. One call at a time.
// It creates and drops two databases on the given server, or starts a Postgres and a MySQL of its own.
//
//   node bench/shard-pool.mjs [URL...]
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { mysql } from 'holdfast/drivers/mysql'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { mysqlServer, postgresServer } from 'holdfast/testing/engines'
import mysqlCore from 'mysql2'
import mysql2 from 'mysql2/promise'
import pg from 'pg'
import { record } from './headline/results.mjs'

const [tables, rowsPerTable] = [16, 1_000]
const range = (length) => Array.from({ length }, (_, at) => at)
const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1]
const rowsOf = (result) => result.rows ?? result[0]

/** Single calls alternate, so that a stall of the machine changes few samples. The first half warms up. */
async function compare(subject, calls, ours, bare) {
  async function timeUs(call) {
    const startMs = performance.now()
    await call()
    return 1_000 * (performance.now() - startMs)
  }
  const samples = []
  for (const _ of range(2 * calls)) samples.push([await timeUs(ours), await timeUs(bare)])
  const warm = samples.slice(calls)
  const [poolUs, bareUs] = [0, 1].map((at) => Math.round(median(warm.map((pair) => pair[at]))))
  const ratio = Number(median(warm.map(([a, b]) => a / b)).toFixed(2))
  record({ metric: subject, contestant: 'pool', value: poolUs, unit: 'µs' })
  record({ metric: subject, contestant: 'the bare client', value: bareUs, unit: 'µs' })
  console.log(JSON.stringify({ subject, poolUs, bareUs, ratio }))
}

/** Returns a function that sends the statements of the call with the bare clients, in the same rounds. */
async function toBareCall(engine, real, call) {
  const { prototype } = engine === 'postgres' ? pg.Client : mysqlCore.PoolConnection
  const { query } = prototype
  const samples = []
  prototype.query = function (request, ...rest) {
    const at = (this.database ?? this.config.database).endsWith('a') ? 0 : 1
    const values = request.values ?? rest.find(Array.isArray)
    const text = request.text ?? request.sql ?? request
    samples.at(-1)[at].push(() => real[at].query(text, values))
    return query.call(this, request, ...rest)
  }
  for (const _ of range(9)) {
    samples.push([[], []])
    await call()
  }
  prototype.query = query
  // The shortest has no periodic check of the buckets or the catalog.
  const [[a, b]] = samples.sort((one, other) => one.flat().length - other.flat().length)
  return async () => {
    for (const at of range(Math.max(a.length, b.length))) await Promise.all([a[at]?.(), b[at]?.()])
  }
}

async function measure(engine, pool, real) {
  const marks = engine === 'postgres' ? ['$1', '$2'] : ['?', '?']
  const insert = (table) => `INSERT INTO ${table} (id, user_id) VALUES (${marks})`
  const read = (table) => `SELECT * FROM ${table} WHERE id = ${marks[0]} AND user_id = ${marks[1]}`
  const top = (table) => `SELECT * FROM ${table} ORDER BY id DESC LIMIT 10`
  let id = 0
  for (const user of range(2 * tables))
    await pool.query(
      `INSERT INTO orders (id, user_id) VALUES ${range(rowsPerTable).map(() => `(${id++}, ${user})`)}`,
    )
  const home = rowsOf(await real[0].query(read('orders_0'), [0, 0])).length ? real[0] : real[1]
  const union = top(
    `(${range(tables)
      .map((at) => `(${top(`orders_${at}`)})`)
      .join(' UNION ALL ')}) u`,
  )
  async function topByHand() {
    const parts = await Promise.all(real.map((one) => one.query(union)))
    return parts
      .flatMap(rowsOf)
      .sort((a, b) => b.id - a.id)
      .slice(0, 10)
  }
  await compare(
    `${engine}: read one row by its key`,
    3_000,
    () => pool.query(read('orders'), [0, 0]),
    () => home.query(read('orders_0'), [0, 0]),
  )
  // Not under the key 0, for which MySQL is first asked whether AUTO_INCREMENT would replace it.
  await compare(
    `${engine}: insert one row`,
    1_500,
    () => pool.query(insert('orders'), [++id, 1]),
    () => home.query(insert(`orders_${++id % tables}`), [id, 1]),
  )
  const topByPool = () => pool.query(top('orders'))
  await compare(`${engine}: top 10, beside a merge in JavaScript`, 300, topByPool, topByHand)
  const replay = await toBareCall(engine, real, topByPool)
  await compare(`${engine}: top 10, beside the same statements`, 300, topByPool, replay)
}

async function run(url) {
  const engine = url.startsWith('postgres') ? 'postgres' : 'mysql'
  const connect = (to) =>
    engine === 'postgres' ? new pg.Pool({ connectionString: to }) : mysql2.createPool(to)
  const admin = connect(url)
  const names = ['a', 'b'].map((name) => `bench_${process.pid}_${name}`)
  for (const name of names) await admin.query(`CREATE DATABASE ${name}`)
  const real = names.map((name) => connect(new URL(name, url).href))
  const [a, b] = real.map((pool) => ({ postgres, mysql })[engine](pool))
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-pool-'))
  const node = holdfast({
    namespace: 'bench',
    records: sqlite(join(folder, 'node.db')),
    observe: [],
  })
  const shop = shards(node, 'shop', {
    databases: { a, b },
    placement: byHash({ buckets: 1_024 }),
    tables: { orders: { key: 'user_id', tableShards: { count: tables, key: 'id', by: 'modulo' } } },
  })
  try {
    await shop.migrate(
      'CREATE TABLE orders (id int PRIMARY KEY, user_id int NOT NULL, cents int); CREATE INDEX by_user ON orders (user_id)',
    )
    await node.start()
    await measure(engine, shop.pool(), real)
  } finally {
    await node.stop()
    rmSync(folder, { recursive: true })
    for (const pool of real) await pool.end()
    for (const name of names) await admin.query(`DROP DATABASE ${name}`)
    await admin.end()
  }
}

const urls = process.argv.slice(2)
for (const url of urls) await run(url)
for (const start of urls.length === 0 ? [postgresServer, mysqlServer] : []) {
  const server = await start()
  await run(server.url).finally(() => server.stop())
}
