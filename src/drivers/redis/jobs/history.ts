/**
 * Job counts per name and time bucket on Redis. The keys belong to the namespace, so that one script covers all names, even on
 * Redis Cluster.
 *
 * The hash `history:WIDTH:START` has a field for each name, with its counts separated by spaces. The hash expires as a whole.
 */
import type { JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import {
  bucketKeptMs,
  type HistoryBucket,
  summedCounts,
} from '../../../core/ports/jobs/job-history.ts'
import type { RedisConnection } from '../client.ts'
import { allowOom } from '../server/out-of-memory.ts'

const countFields = [...summedCounts, 'waitMaxMs'] as const

/** ARGV: a JSON array with the key suffix, expiry time, name and counts of each bucket. */
const addScript = allowOom(`
for _, bucket in ipairs(cjson.decode(ARGV[1])) do
  local key, name, added = KEYS[1] .. bucket[1], bucket[3], bucket[4]
  local at = 0
  for stored in string.gmatch(redis.call('HGET', key, name) or '', '%d+') do
    at = at + 1
    added[at] = at == ${countFields.length} and math.max(added[at], tonumber(stored)) or (added[at] or 0) + stored
  end
  for index, count in ipairs(added) do added[index] = string.format('%.0f', count) end
  redis.call('HSET', key, name, table.concat(added, ' '))
  redis.call('PEXPIREAT', key, bucket[2])
end`)

/** ARGV: the width, the first and last start time, and optionally a name. Returns the start, name and counts of each bucket. */
const readScript = `
local found = {}
for start = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[1]) do
  local key = KEYS[1] .. ARGV[1] .. ':' .. string.format('%.0f', start)
  local fields = ARGV[4] and { ARGV[4], redis.call('HGET', key, ARGV[4]) } or redis.call('HGETALL', key)
  for at = 1, #fields, 2 do
    if fields[at + 1] then found[#found + 1] = { start, fields[at], fields[at + 1] } end
  end
end
return found`

/** @param keyPrefix the prefix of the namespace's keys. */
export function redisJobHistory(
  connection: RedisConnection,
  keyPrefix: string,
): Pick<JobAdmin, 'addHistory' | 'history'> {
  const keys = [`${keyPrefix}history:`]
  return {
    async addHistory(buckets) {
      const request = buckets.map((bucket) => [
        `${bucket.widthMs}:${bucket.startMs}`,
        String(bucket.startMs + bucketKeptMs(bucket.widthMs)),
        bucket.name,
        countFields.map((field) => bucket[field]),
      ])
      await connection.script(addScript, keys, [JSON.stringify(request)])
    },
    async history({ name, widthMs, fromMs, toMs }) {
      const values = [widthMs, fromMs, toMs, ...(name === undefined ? [] : [name])]
      const rows = await connection.script(readScript, keys, values)
      return (rows as [number, string, string][]).map(([start, name, text]) => {
        const stored = text.split(' ')
        const entries = countFields.map((field, index) => [field, Number(stored[index])])
        const bucket = { name, widthMs, startMs: Number(start), ...Object.fromEntries(entries) }
        return bucket as HistoryBucket
      })
    },
  }
}
