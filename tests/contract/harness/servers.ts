/**
 * The servers of one test file, started on first use.
 */
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import {
  engineAvailable,
  mariadbServer,
  mysqlServer,
  postgresServer,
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
} as const

const starters = {
  // Postgres scans a small table even if it has an index, which the rule on cost would count.
  postgres: () =>
    postgresServer({ settings: { max_connections: '900', enable_seqscan: 'off', jit: 'off' } }),
  redis: () => redisServer({ appendfsync: 'always' }),
  mysql: () => (hasMysql ? mysqlServer : mariadbServer)({ settings: { 'max-connections': '900' } }),
}
const servers = new Map<Engine, ReturnType<typeof redisServer>>()
let databases = 0

export async function serverUrl(engine: Engine): Promise<string> {
  if (!servers.has(engine)) servers.set(engine, starters[engine]())
  return (await servers.get(engine)).url
}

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

/** @returns its URL. On Redis, only the namespace separates the cases. */
export async function newDatabase(engine: Engine): Promise<string> {
  const url = new URL(await serverUrl(engine))
  if (engine === 'redis') return url.href
  const name = `contract_${process.pid}_${++databases}`
  await query(url.href, `CREATE DATABASE ${name}`)
  url.pathname = `/${name}`
  return url.href
}
