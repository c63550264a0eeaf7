/** A new server with its meters. Redis syncs its log once a second, and Postgres and MySQL at every commit. Linux only. */
import { readdirSync, readFileSync } from 'node:fs'
import { mysqlServer, postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { postgresCpuMs } from '../growth/engines.mjs'

async function redis() {
  const server = await redisServer({ appendfsync: 'everysec' })
  const client = new Redis(server.url)
  const sum = async (section, pattern) =>
    [...(await client.info(section)).matchAll(pattern)].reduce(
      (all, [, one]) => all + Number(one),
      0,
    )
  return {
    url: server.url,
    cpuUs: async () => 1e6 * (await sum('cpu', /used_cpu_(?:sys|user)(?:_children)?:(.*)/g)),
    memoryBytes: () => sum('memory', /used_memory:(.*)/g),
    stop: () => client.quit().then(() => server.stop()),
  }
}

/** The proportional set size, which counts shared buffers once. */
function memoryOf(pid) {
  try {
    return (
      1_024 * Number(/^Pss:\s*(\d+)/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, 'utf8'))[1])
    )
  } catch {
    return 0 // it has just ended
  }
}

async function postgres(overrides) {
  const settings = { shared_buffers: '256MB', max_wal_size: '4GB', max_connections: '200' }
  const server = await postgresServer({ settings: { ...settings, ...overrides } })
  const client = new pg.Client(server.url)
  await client.connect()
  const rows = async (text) => (await client.query(text)).rows
  const [{ file }] = await rows(`select pg_read_file('postmaster.pid') as file`)
  return {
    url: server.url,
    cpuUs: () => 1_000 * postgresCpuMs(Number.parseInt(file, 10)),
    memoryBytes: async () =>
      (await rows('select pid from pg_stat_activity')).reduce(
        (sum, { pid }) => sum + memoryOf(pid),
        0,
      ),
    stop: () => client.end().then(() => server.stop()),
  }
}

/** With a binary log, as hosted servers have it. `fsync: 'off'` means what it does for Postgres. */
async function mysql({ fsync = 'on' } = {}) {
  const synced = {
    'innodb-flush-log-at-trx-commit': '1',
    'sync-binlog': '1',
    'innodb-flush-method': 'O_DIRECT',
  }
  const sizes = {
    'innodb-buffer-pool-size': '256M',
    'innodb-redo-log-capacity': '512M',
    'thread-cache-size': '200',
  }
  const server = await mysqlServer({ settings: fsync === 'on' ? { ...sizes, ...synced } : sizes })
  const connection = await createConnection(server.url)
  const [[{ file }]] = await connection.query('select @@pid_file as file')
  await connection.end()
  const pid = Number.parseInt(readFileSync(file, 'utf8'), 10)
  // The server keeps the threads of closed connections, so none of their time is lost.
  const nsOf = (thread) =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'), 10)
  return {
    url: server.url,
    cpuUs: () => readdirSync(`/proc/${pid}/task`).reduce((sum, one) => sum + nsOf(one), 0) / 1_000,
    memoryBytes: () => memoryOf(pid),
    stop: () => server.stop(),
  }
}

export const servers = { Redis: redis, Postgres: postgres, MySQL: mysql }
