/**
 * The servers of one test file, started on first use.
 */
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { kafka } from '../../../src/api/drivers/kafka.ts'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { nats } from '../../../src/api/drivers/nats.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { rabbitmq } from '../../../src/api/drivers/rabbitmq.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import {
  engineAvailable,
  kafkaServer,
  mariadbServer,
  mysqlServer,
  natsServer,
  postgresServer,
  rabbitmqServer,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import type { Engine } from '../probe.ts'

/** Debian has no MySQL, and MariaDB shares its driver. */
const hasMysql = engineAvailable('mysql').available

export const drivers = { postgres, redis, mysql: hasMysql ? mysql : mariadb }
export const serverNames = {
  postgres: 'postgres',
  redis: 'redis',
  mysql: hasMysql ? 'mysql' : 'mariadb',
  nats: 'nats',
  rabbitmq: 'rabbitmq',
  kafka: 'kafka',
} as const

const starters = {
  // Postgres scans a small table even if it has an index, which the rule on cost would count.
  postgres: () =>
    postgresServer({ settings: { max_connections: '900', enable_seqscan: 'off', jit: 'off' } }),
  redis: () => redisServer({ appendfsync: 'always' }),
  mysql: () => (hasMysql ? mysqlServer : mariadbServer)({ settings: { 'max-connections': '900' } }),
  nats: natsServer,
  rabbitmq: rabbitmqServer,
  kafka: kafkaServer,
}
const servers = new Map<Engine, ReturnType<typeof redisServer>>()
let databases = 0

export async function serverUrl(engine: Engine): Promise<string> {
  if (!servers.has(engine)) servers.set(engine, starters[engine]())
  return (await servers.get(engine)).url
}

const brokers = {
  nats(url: string) {
    const driver = nats(url)
    return { queues: driver, logs: driver }
  },
  rabbitmq: (url: string) => ({ queues: rabbitmq(url) }),
  kafka: (url: string) => ({ logs: kafka(url) }),
}

export const isBroker = (engine: Engine) => engine in brokers

/** The drivers of a node that reaches the engine at this URL. */
export const driversOf = async (engine: Engine, url: string) =>
  isBroker(engine)
    ? { ...brokers[engine](url), otherwise: redis(await serverUrl('redis')) }
    : { otherwise: drivers[engine](url) }

export async function stopServers() {
  await Promise.all([...servers.values()].map(async (server) => (await server).stop()))
  servers.clear()
}

/** Runs a statement on a connection of its own, and returns the rows. */
export async function query(url: string, sql: string) {
  const isPostgres = url.startsWith('postgres')
  const client = isPostgres ? new pg.Client(url) : await createConnection(url)
  try {
    if (isPostgres) await client.connect()
    const result = await client.query(sql)
    return isPostgres ? result.rows : result[0]
  } finally {
    await client.end()
  }
}

/** @returns its URL. On Redis and the brokers, only the namespace separates the cases. */
export async function newDatabase(engine: Engine): Promise<string> {
  const url = new URL(await serverUrl(engine))
  if (engine === 'redis' || isBroker(engine)) return url.href
  const name = `contract_${process.pid}_${++databases}`
  await query(url.href, `CREATE DATABASE ${name}`)
  url.pathname = `/${name}`
  return url.href
}
