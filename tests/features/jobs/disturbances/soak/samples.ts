/** Measures the store, and the processes that live from the upgrade to the end. */
import { postgresQuery } from '../../../../../src/testing/engines/postgres/postgres-query.ts'
import { redisCommand } from '../../../../../src/testing/engines/redis/redis-command.ts'
import type { Sample } from '../history.ts'
import { patienceMs, type System } from '../system.ts'
import type { SoakEngine } from './replicated.ts'

/** The name of a table or a kind of key, its rows or members, and its bytes. */
type Part = readonly [name: string, entries: number, sizeBytes: number]

async function postgresParts(port: number): Promise<Part[]> {
  const query = (text: string) => postgresQuery(port, text, patienceMs)
  const tables = await query(`select tablename from pg_tables where tablename like 'holdfast%'`)
  const selects = tables.map(
    ([name]) => `select '${name}', count(*), pg_total_relation_size('${name}') from ${name}`,
  )
  const rows = await query(selects.join(' union all '))
  return rows.map(([name, count, size]) => [String(name), Number(count), Number(size)])
}

/** The kind of a key is the word after its hash tag. */
const keysScript = `
local counters = { hash = 'HLEN', zset = 'ZCARD', set = 'SCARD', list = 'LLEN', stream = 'XLEN', string = 'EXISTS' }
local kinds, parts = {}, {}
for _, key in ipairs(redis.call('KEYS', '*')) do
  local kind = string.match(key, 'history') or string.match(key, '}:?([%a-]+)') or 'other'
  if not kinds[kind] then
    kinds[kind] = { kind, 0, 0 }
    parts[#parts + 1] = kinds[kind]
  end
  local part = kinds[kind]
  part[2] = part[2] + redis.call(counters[redis.call('TYPE', key).ok], key)
  part[3] = part[3] + redis.call('MEMORY', 'USAGE', key, 'SAMPLES', '0')
end
return cjson.encode(parts)`

const redisParts = async (port: number): Promise<Part[]> =>
  JSON.parse(String(await redisCommand(port, 'EVAL', keysScript, '0')))

export async function sample(system: System, engine: SoakEngine, port: number): Promise<void> {
  const record = (measure: Sample['measure'], of: string, value: number) =>
    system.history.record({ type: 'sample', measure, of, value })
  for (const one of [system.web, ...system.allWorkers()]) {
    if (system.workers.has(one)) continue
    const { heapUsed, rss } = await one.call<NodeJS.MemoryUsage>('memory')
    record('heap', one.name, heapUsed)
    record('RSS', one.name, rss)
  }
  record('connections', 'the server', await system.server.countConnections())
  const parts = await { postgres: postgresParts, redis: redisParts }[engine](port)
  record(
    'size',
    'the store',
    parts.reduce((sum, [, , sizeBytes]) => sum + sizeBytes, 0),
  )
  // The counts of `history()` are kept for eight days, whatever the retention.
  for (const [name, entries] of parts)
    if (!name.endsWith('history')) record('entries', name, entries)
}
