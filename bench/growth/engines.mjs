/**
 * The engines of the growth benchmark. Each gives a new `driver()` with connections of its own, `sizeBytes()` of the store,
 * and `counters()`: what the server has spent so far. SQLite has no server, so its time is part of the client's.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import pg from 'pg'

function openSqlite() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  const file = join(folder, 'growth.db')
  function withFile(work) {
    const database = new DatabaseSync(file, { timeout: 60_000 })
    try {
      return work(database)
    } finally {
      database.close()
    }
  }
  return {
    name: 'SQLite',
    driver: () => sqlite(file),
    withFile,
    settle: () => withFile((database) => database.exec('pragma wal_checkpoint(truncate)')),
    counters: () => ({}),
    sizeBytes: () => statSync(file).size,
    stop: () => rmSync(folder, { recursive: true }),
  }
}

/** Of the postmaster, its running children and those that have ended, so autovacuum is included. Linux only. */
export function postgresCpuMs(pid) {
  const read = (of, file) => {
    try {
      return readFileSync(`/proc/${of}/${file}`, 'utf8')
    } catch {
      return '0' // it has just ended, and counts among the ended children
    }
  }
  if (!existsSync(`/proc/${pid}/schedstat`)) return undefined
  const running = [pid, ...read(pid, `task/${pid}/children`).split(' ').filter(Boolean)]
  const runningNs = running.reduce(
    (sum, one) => sum + Number.parseInt(read(one, 'schedstat'), 10),
    0,
  )
  const [userTicks, systemTicks] = read(pid, 'stat').split(') ')[1].split(' ').slice(13, 15)
  return runningNs / 1e6 + 10 * (Number(userTicks) + Number(systemTicks))
}

async function openPostgres() {
  const server = await postgresServer({
    settings: {
      shared_buffers: '256MB',
      max_connections: '1200',
      max_wal_size: '2GB',
      wal_level: 'replica',
      shared_preload_libraries: 'pg_stat_statements',
    },
  })
  const client = new pg.Client(server.url)
  await client.connect()
  const query = async (text, values) => (await client.query(text, values)).rows
  await query('create extension pg_stat_statements')
  const [{ pid }] = await query(
    `select split_part(pg_read_file('postmaster.pid'), E'\\n', 1) as pid`,
  )
  return {
    name: 'Postgres',
    url: server.url,
    driver: () => postgres(server.url),
    query,
    /** What autovacuum and the checkpointer would do after a fill, during the measurement. */
    async settle() {
      await query('vacuum analyze')
      await query('checkpoint')
    },
    async counters() {
      const [row] = await query(`
        select sum(calls)::float8 as commands, sum(shared_blks_hit + shared_blks_read)::float8 as buffers
        from pg_stat_statements where query not like '%pg_stat_%'`)
      return { ...row, serverMs: postgresCpuMs(pid) }
    },
    connections: async () =>
      (await query(`select from pg_stat_activity where backend_type = 'client backend'`)).length -
      1,
    async sizeBytes() {
      const [{ size }] = await query(
        'select sum(pg_total_relation_size(relid)) as size from pg_stat_user_tables',
      )
      return Number(size)
    },
    stop: () => client.end().then(server.stop),
  }
}

async function openRedis() {
  // A rewrite of the append-only file would fall into one measurement and not into the next.
  const server = await redisServer({ settings: { 'auto-aof-rewrite-percentage': '0' } })
  const client = new Redis(server.url)
  async function info() {
    const text = await client.info()
    return (name) => Number(new RegExp(`^${name}:(.*)`, 'm').exec(text)[1])
  }
  return {
    name: 'Redis',
    driver: () => redis(server.url),
    client,
    settle() {},
    /** Commands include those that scripts call. */
    async counters() {
      const field = await info()
      const serverMs = 1_000 * (field('used_cpu_sys') + field('used_cpu_user'))
      return { serverMs, commands: field('total_commands_processed') }
    },
    connections: async () => (await info())('connected_clients') - 1,
    sizeBytes: async () => (await info())('used_memory'),
    stop: () => client.quit().then(server.stop),
  }
}

export const engines = { SQLite: openSqlite, Postgres: openPostgres, Redis: openRedis }
