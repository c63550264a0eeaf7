// Each stable feature on MySQL, beside the best library for MySQL or else plain SQL, and beside Holdfast on Postgres. Both servers
// sync at every commit. A figure is the processor time of client and server for one operation; the rate is printed with it.
// An instance has one method for each subject, which performs one whole operation on a new key.
//
//   node bench/peers/mysql.mjs [--measure 'lock by 1,lock by 32'] [--only 'Holdfast,plain SQL']
import { randomUUID } from 'node:crypto'
import { Verrou } from '@verrou/core'
import { kyselyStore } from '@verrou/core/drivers/kysely'
import { holdfast } from 'holdfast'
import { counter, lock } from 'holdfast/coordination'
import { mysql } from 'holdfast/drivers/mysql'
import { postgres } from 'holdfast/drivers/postgres'
import { workflow } from 'holdfast/jobs'
import { outbox, queue } from 'holdfast/messaging'
import { fixedWindow, limiter } from 'holdfast/resilience'
import { idempotency, saga } from 'holdfast/transactions'
import { Kysely, MysqlDialect } from 'kysely'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { RateLimiterMySQL } from 'rate-limiter-flexible'
import { record } from '../headline/results.mjs'
import { servers } from '../realistic/servers.mjs'
import { bench, check, load, version } from './lib.mjs'
import { plainSql } from './mysql-by-hand.mjs'

const connectionsMax = 10
const order = { sku: 'soap', count: 2, note: 'x'.repeat(60) }
const step = async () => ({ done: true })
const mysqlServer = await servers.MySQL()
const postgresServer = await servers.Postgres()
const mysqlPool = () => createPool({ uri: mysqlServer.url, connectionLimit: connectionsMax })

/** Keys that recur, as those of users and products do. */
let turn = 0
const hotKey = () => `key-${turn++ % 1_000}`

/** @param connect resolves to a connection of the pool. */
async function ours(server, driver, connect, end) {
  const node = holdfast({ namespace: 'bench', otherwise: driver, database: driver, observe: [] })
  const orders = workflow(node, 'order', async (_, flow) => {
    for (let index = 0; index < 5; index += 1) await flow.step(`step-${index}`, step)
  })
  const transfer = saga(node, 'transfer')
    .step('reserve', { run: step, compensate: step })
    .step('charge', { run: step, compensate: step })
    .step('ship', { run: step, compensate: step })
  const locks = lock(node, 'order', { ttlMs: 30_000, fence: false })
  const charges = idempotency(node, 'charge', { ttlMs: 30_000 })
  const stock = counter(node, 'stock')
  const rate = fixedWindow({ count: 1e6, everyMs: 60_000 })
  const perUser = limiter(node, 'api', { rate, outage: 'refuse' })
  const mails = queue(node, 'mails')
  const events = outbox(node, 'events')
  const awaited = new Map()
  mails.consume(({ id }) => awaited.get(id)?.(), { concurrency: 32 })
  await node.start()
  return {
    server,
    workflow: () => orders.run(order),
    saga: () => transfer.run(order, { id: randomUUID() }),
    lock: () => locks.run(randomUUID(), step),
    idempotency: () => charges.run(randomUUID(), order, step),
    counter: () => stock.add(hotKey(), 1, { id: randomUUID() }),
    limit: async () => check((await perUser.take(hotKey())).allowed, 'a take was refused'),
    async outbox() {
      const id = randomUUID()
      const handled = new Promise((resolve) => awaited.set(id, resolve))
      const connection = await connect()
      await connection.query('BEGIN')
      await events.send(connection, mails, { id, order })
      await connection.query('COMMIT')
      connection.release()
      await handled
      awaited.delete(id)
    },
    close: () => node.stop().then(end),
  }
}

function oursOnMysql() {
  const pool = mysqlPool()
  const connect = () => pool.getConnection()
  return ours(mysqlServer, mysql(pool), connect, () => pool.end())
}

function oursOnPostgres() {
  const pool = new pg.Pool({ connectionString: postgresServer.url, max: connectionsMax })
  const connect = () => pool.connect()
  return ours(postgresServer, postgres(pool), connect, () => pool.end())
}

async function verrou() {
  const connection = new Kysely({ dialect: new MysqlDialect({ pool: mysqlPool().pool }) })
  const locks = new Verrou({
    default: 'db',
    stores: { db: { driver: kyselyStore({ connection }) } },
  })
  return {
    server: mysqlServer,
    lock: () => locks.createLock(randomUUID(), '30s').run(step),
    close: () => connection.destroy(),
  }
}

async function rateLimiterFlexible() {
  const pool = mysqlPool()
  const options = { storeClient: pool.pool, dbName: 'test', points: 1e6, duration: 60 }
  const perUser = await new Promise((resolve, reject) => {
    const created = new RateLimiterMySQL(options, (error) =>
      error ? reject(error) : resolve(created),
    )
  })
  return { server: mysqlServer, limit: () => perUser.consume(hotKey()), close: () => pool.end() }
}

const subjects = ['workflow', 'saga', 'lock', 'idempotency', 'counter', 'limit', 'outbox']
const widths = [1, 32]
const allBut = (...kept) =>
  subjects
    .filter((subject) => !kept.includes(subject))
    .flatMap((subject) => widths.map((width) => `${subject} by ${width}`))

async function cpuUs(server) {
  const { user, system } = process.cpuUsage()
  return user + system + (await server.cpuUs())
}

const measure = (subject, width) => ({
  metric: `${subject} by ${width}`,
  unit: 'µs',
  better: 'lower',
  warmMs: 1_000,
  async run(instance, ms) {
    let count = 0
    const beforeUs = await cpuUs(instance.server)
    const { value: perSecond } = await load(ms, width, () => {
      count += 1
      return instance[subject]()
    })
    return { value: ((await cpuUs(instance.server)) - beforeUs) / count, perSecond }
  },
})

const rows = await bench({
  subject: 'mysql',
  contestants: [
    { name: 'Holdfast', version: version('holdfast'), open: oursOnMysql },
    { name: 'Holdfast on Postgres', open: oursOnPostgres },
    {
      name: 'plain SQL',
      floor: true,
      open: async () => ({
        server: mysqlServer,
        ...(await plainSql(mysqlPool(), { order, step, hotKey })),
      }),
    },
    { name: 'verrou', version: version('@verrou/core'), skip: allBut('lock'), open: verrou },
    {
      name: 'rate-limiter-flexible',
      version: version('rate-limiter-flexible'),
      skip: allBut('limit'),
      open: rateLimiterFlexible,
    },
  ],
  measures: subjects.flatMap((subject) => widths.map((width) => measure(subject, width))),
})
for (const { metric, contestant, perSecond } of rows)
  record({ metric: `${metric}: perSecond`, contestant, value: perSecond })
await Promise.all([mysqlServer.stop(), postgresServer.stop()])
