// The cost of changing one row of a broadcast table in two databases, beside a broadcast table of 10 and of 9,000 rows.
// It starts a Postgres and a MySQL of its own.
//
//   node bench/broadcast.mjs
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { mysql } from 'holdfast/drivers/mysql'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import { mysqlServer, postgresServer } from 'holdfast/testing/engines'
import mysql2 from 'mysql2/promise'
import pg from 'pg'

const range = (length) => Array.from({ length }, (_, at) => at)
const update = 'UPDATE plans SET price = price + 1 WHERE id = 1'
const counts = { roundTrips: 0, rowsRead: 0 }

const engines = {
  postgres: {
    start: postgresServer,
    driver: postgres,
    connect: (url) =>
      new pg.Pool({ connectionString: url }).on('connect', ({ connection }) => {
        connection.on('readyForQuery', () => counts.roundTrips++)
        connection.on('dataRow', () => counts.rowsRead++)
      }),
  },
  mysql: {
    start: mysqlServer,
    driver: mysql,
    connect: (url) =>
      mysql2.createPool(url).on('connection', (connection) => {
        const { addCommand } = connection
        connection.addCommand = (command) => {
          counts.roundTrips++
          const { onResult } = command
          command.onResult &&= (error, rows, fields) => {
            if (Array.isArray(rows)) counts.rowsRead += rows.length
            onResult(error, rows, fields)
          }
          return addCommand.call(connection, command)
        }
      }),
  },
}

/** The cheapest of ten calls, which leaves out the first one and the polling of a started node. */
async function measure(call) {
  const samples = []
  for (const _ of range(10)) {
    Object.assign(counts, { roundTrips: 0, rowsRead: 0 })
    await call()
    samples.push({ ...counts })
  }
  return samples.sort((one, other) => one.roundTrips - other.roundTrips)[0]
}

async function run(engine, serverUrl, users) {
  const { connect, driver } = engines[engine]
  const admin = connect(serverUrl)
  const pools = []
  for (const name of [`broadcast_${users}_a`, `broadcast_${users}_b`]) {
    await admin.query(`CREATE DATABASE ${name}`)
    const pool = connect(Object.assign(new URL(serverUrl), { pathname: name }).href)
    await pool.query('CREATE TABLE sites (id int PRIMARY KEY)')
    await pool.query('CREATE TABLE plans (id int PRIMARY KEY, price int)')
    await pool.query('CREATE TABLE users (id int PRIMARY KEY)')
    await pool.query('INSERT INTO plans VALUES (1, 5)')
    await pool.query(`INSERT INTO users VALUES ${range(users).map((id) => `(${id})`)}`)
    pools.push(pool)
  }
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  const node = holdfast({
    namespace: 'bench',
    otherwise: sqlite(join(folder, 'node.db')),
    observe: [],
  })
  const shop = shards(node, 'shop', {
    databases: { a: driver(pools[0]), b: driver(pools[1]) },
    placement: byHash({ buckets: 8 }),
    tables: { sites: 'id' },
    broadcast: ['plans', 'users'],
  })
  const pool = shop.pool()
  await node.start()
  const calls = {
    'pool()': () => pool.query(update),
    'broadcast()': () => shop.broadcast((tx) => tx.query(update)),
  }
  for (const [through, call] of Object.entries(calls))
    console.log(JSON.stringify({ engine, users, through, ...(await measure(call)) }))
  await node.stop()
  await Promise.all([admin, ...pools].map((one) => one.end()))
  rmSync(folder, { recursive: true, force: true })
}

for (const [engine, { start }] of Object.entries(engines)) {
  const server = await start()
  try {
    for (const users of [10, 9_000]) await run(engine, server.url, users)
  } finally {
    await server.stop()
  }
}
