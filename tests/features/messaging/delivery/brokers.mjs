/** The table of brokers: a row here puts a broker through every test of this folder. `brokers.d.mts` explains a row. */
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'

/** Servers are killed on purpose. */
const quiet = (client) => client.on('error', () => {})

export const brokers = {
  sqlite: {
    carries: { queue: 'ordered', topic: 'ordered' },
    ttlMs: 500,
    connect: async (path) => ({ driver: sqlite(path) }),
  },
  redis: {
    carries: { queue: 'ordered', topic: 'ordered' },
    ttlMs: 500,
    refusesLogin: /WRONGPASS/,
    start: ({ redisServer }) => redisServer({ appendfsync: 'always' }),
    async connect(url) {
      const { Redis } = await import('ioredis')
      const { redis } = await import('holdfast/drivers/redis')
      return { driver: redis(new Redis(url, { lazyConnect: true })) }
    },
  },
  postgres: {
    carries: { queue: 'ordered', topic: 'ordered' },
    ttlMs: 500,
    refusesLogin: /stranger/,
    start: ({ postgresServer }) => postgresServer(),
    async connect(url) {
      const { default: pg } = await import('pg')
      const { postgres } = await import('holdfast/drivers/postgres')
      const pool = quiet(new pg.Pool({ connectionString: url, max: 6 }))
      async function tables() {
        const tx = await pool.connect()
        return { tx, ask: async (text) => (await tx.query(text)).rows, end: () => tx.release() }
      }
      return { driver: postgres(pool), tables, end: () => pool.end() }
    },
  },
  mariadb: {
    carries: { queue: 'ordered', topic: 'ordered' },
    ttlMs: 1_000,
    refusesLogin: /Access denied/,
    start: ({ mariadbServer }) => mariadbServer(),
    async connect(url) {
      const { createPool } = await import('mysql2/promise')
      const { mariadb } = await import('holdfast/drivers/mariadb')
      const pool = createPool(url)
      async function tables() {
        const tx = await pool.getConnection()
        return { tx, ask: async (text) => (await tx.query(text))[0], end: () => tx.release() }
      }
      return { driver: mariadb(pool), tables, end: () => pool.end() }
    },
  },
  rabbitmq: {
    carries: { queue: 'unordered' },
    ttlMs: 2_000,
    refusesLogin: /ACCESS.REFUSED/,
    start: ({ rabbitmqServer }) => rabbitmqServer(),
    async connect(url) {
      const { rabbitmq } = await import('holdfast/drivers/rabbitmq')
      return { driver: rabbitmq(url) }
    },
  },
  nats: {
    carries: { queue: 'unordered', topic: 'ordered' },
    ttlMs: 1_000,
    start: ({ natsServer }) => natsServer(),
    async connect(servers) {
      const { connect } = await import('@nats-io/transport-node')
      const { nats } = await import('holdfast/drivers/nats')
      const patient = { waitOnFirstConnect: true, maxReconnectAttempts: -1, reconnectTimeWait: 100 }
      const connection = await connect({ servers, ...patient })
      return { driver: nats(connection), end: () => connection.close() }
    },
  },
  kafka: {
    carries: { topic: 'ordered' },
    ttlMs: 1_000,
    start: ({ kafkaServer }) => kafkaServer(),
    async connect(url) {
      const { kafka } = await import('holdfast/drivers/kafka')
      return { driver: kafka([new URL(url).host]) }
    },
  },
}

function tablesInFile(folder) {
  const tx = new DatabaseSync(join(folder, 'own.db'))
  tx.exec('PRAGMA busy_timeout = 60000; PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF')
  const ask = async (text) => tx.prepare(text).all()
  return { tx, ask, database: sqlite(tx), end: () => tx.close() }
}

export async function connect({ broker, url, folder, namespace, hasTablesInBroker }) {
  const { driver, tables, end } = await brokers[broker].connect(url)
  const own = hasTablesInBroker && tables ? await tables() : tablesInFile(folder)
  const offered = ['queues', 'logs', 'records'].filter((port) => driver.offers[port])
  const node = holdfast({
    namespace,
    ...Object.fromEntries(offered.map((port) => [port, driver])),
    database: own.database ?? driver,
    otherwise: sqlite(join(folder, 'otherwise.db')),
    observe: [],
  })
  async function close() {
    await node.stop()
    own.end()
    await end?.()
  }
  return { node, tx: own.tx, ask: own.ask, close }
}
