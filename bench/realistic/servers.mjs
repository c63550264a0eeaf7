/** A new server with its meters. Redis syncs its log once a second, and Postgres at every commit. Linux only. */
import { readFileSync } from 'node:fs'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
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

export const servers = { Redis: redis, Postgres: postgres }
