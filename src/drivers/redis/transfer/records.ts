/**
 * The records of a Redis server or a Redis Cluster, for `holdfast move`.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { RecordItem, Transfer } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import { additionDigest } from '../../shared/transfer/addition-digest.ts'
import { bucketCount } from '../cluster/records.ts'
import { crc16 } from '../cluster/slots.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'
import { recordKeys, recordTag } from '../records.ts'
import type { RedisTransferContext } from './context.ts'
import { scanKeys, scanPage } from './scan.ts'

export const readClock = `
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)`
const prelude = `${readClock}
local versions, values, names, due, ends = unpack(KEYS)`

/** ARGV: start of the range, and 1 to include expired records. Returns the last key if more may follow, and the records. */
const readScript = `${prelude}
local page, bytes = {}, 0
for at, key in ipairs(call('ZRANGEBYLEX', names, ARGV[1], '+', 'LIMIT', 0, 1000)) do
  local expires = call('ZSCORE', ends, key)
  if not expires or tonumber(expires) > now or ARGV[2] == '1' then
    local value = call('HGET', values, key)
    bytes = bytes + #value
    page[#page + 1] = { key, value, call('HGET', versions, key), call('ZSCORE', due, key) or '', expires or '' }
  end
  if at == 1000 or bytes >= 4000000 then return { key, page } end
end
return { '', page }`

/** ARGV: key, value, version, due time and expiry of each record. */
const writeScript = `${prelude}
local last = call('HGET', versions, '') or '0'
for at = 1, #ARGV, 5 do
  local key, version = ARGV[at], ARGV[at + 2]
  call('HSET', versions, key, version)
  call('HSET', values, key, ARGV[at + 1])
  call('ZADD', names, 0, key)
  if ARGV[at + 3] ~= '' then call('ZADD', due, ARGV[at + 3], key) end
  if ARGV[at + 4] ~= '' then call('ZADD', ends, ARGV[at + 4], key) end
  if tonumber(version) > tonumber(last) then last = version end
end
call('HSET', versions, '', last)`

/** Returns the last version of the space, and its number of records. */
const summaryScript = `${prelude}
return { call('HGET', versions, '') or '0', call('ZCARD', names) - call('ZCOUNT', ends, '-inf', now) }`

const additionScript = `${readClock}
local answer = call('GET', KEYS[1])
return answer and { answer, now + call('PTTL', KEYS[1]) }`

type Row = readonly [key: string, value: string, version: string, due: string, expires: string]

const parseTime = (score: string): number | undefined =>
  score === '' ? undefined : Math.round(Number(score))

export interface RedisRecordItems extends Collection<RecordItem> {
  highestVersion(): Promise<bigint>
  readonly additions: Transfer['additions']
  readonly clearSpace: Transfer['clearSpace']
}

export function redisRecordItems(
  context: RedisTransferContext,
  includesExpired = false,
): RedisRecordItems {
  const { connection, namespace, settings, spreads } = context
  const scope = scopeOf(namespace, '')
  const pattern = `{holdfast:records*:${escapeGlob(scope)}`
  const bucketKeys = (space: string, bucket: number | undefined): string[] =>
    recordKeys(recordTag(namespace, space, bucket))

  /** @returns the bucket, and what follows the namespace. */
  function parseKey(key: string): readonly [bucket: number | undefined, rest: string] | undefined {
    const [head = '', bucket] = /^\{holdfast:records(?:-(\d+))?:/.exec(key) ?? []
    if (!key.startsWith(head + scope)) return undefined
    return [
      bucket === undefined ? undefined : Number(bucket),
      key.slice(head.length + scope.length),
    ]
  }

  async function readSummaries() {
    const results: { space: string; version: bigint; count: number }[] = []
    for await (const keys of scanKeys(connection, `${pattern}*}:versions`)) {
      for (const [bucket, rest] of keys.map(parseKey).filter((parsed) => parsed !== undefined)) {
        const space = rest.slice(0, -'}:versions'.length)
        const reply = await connection.script(summaryScript, bucketKeys(space, bucket), [])
        const [version, count] = reply as [string, number]
        results.push({ space, version: BigInt(version), count })
      }
    }
    return results
  }

  return {
    names: async () => [
      ...new Set(
        (await readSummaries()).flatMap(({ space, count }) =>
          count > 0 || includesExpired ? [space] : [],
        ),
      ),
    ],
    highestVersion: async () =>
      (await readSummaries()).reduce(
        (highest, { version }) => (version > highest ? version : highest),
        0n,
      ),

    // The cursor is a bucket and a key. The unsharded space comes first, as bucket -1.
    async read(name, after = '-1 ') {
      const bucket = Number.parseInt(after, 10)
      const key = after.slice(after.indexOf(' ') + 1)
      const keys = bucketKeys(name, bucket < 0 ? undefined : bucket)
      const reply = await connection.script(readScript, keys, [
        key === '' ? '-' : `(${key}`,
        Number(includesExpired),
      ])
      const [last, rows] = reply as [string, Row[]]
      const items = rows.map(
        ([key, value, version, due, expires]): RecordItem => ({
          type: 'record',
          key,
          value,
          local: { version },
          dueAtMs: parseTime(due),
          expiresAtMs: parseTime(expires),
        }),
      )
      if (last !== '') return { items, next: `${bucket} ${last}` }
      const hasMore = connection.isCluster && bucket + 1 < bucketCount
      return { items, next: hasMore ? `${bucket + 1} ` : undefined }
    },

    async write(name, items) {
      const initial = { buckets: spreads ? bucketCount : 1 }
      const layout = `${recordTag(namespace, name)}:layout`
      const { buckets = 1 } = connection.isCluster
        ? await settings.declare(layout, { initial })
        : {}
      const valuesByBucket = new Map<number | undefined, (string | number)[]>()
      for (const { key, value, dueAtMs = '', expiresAtMs = '', local } of items) {
        const bucket = buckets === 1 ? undefined : crc16(key) % bucketCount
        const values = valuesByBucket.get(bucket) ?? []
        values.push(key, value, local.version, dueAtMs, expiresAtMs)
        valuesByBucket.set(bucket, values)
      }
      for (const [bucket, values] of valuesByBucket) {
        await connection.script(writeScript, bucketKeys(name, bucket), values)
      }
      return undefined
    },

    async clearSpace(space) {
      for await (const keys of scanKeys(connection, `${pattern}${escapeGlob(space)}}:*`)) {
        const own = keys.filter((key) => parseKey(key)?.[1].startsWith(`${space}}:`))
        await Promise.all(
          own.map((key) => connection.command('UNLINK', connection.keyPrefix + key)),
        )
      }
    },

    async additions(after) {
      const { items: keys, next } = await scanPage(connection, `${pattern}*}:id:*`, after)
      const requests = keys.map(async (stored) => {
        const [, space, length, rest = ''] =
          /^(.*?)\}:id:(\d+):(.*)$/s.exec(parseKey(stored)?.[1] ?? '') ?? []
        const reply = space && (await connection.script(additionScript, [stored], []))
        if (!space || !reply) return []
        const [result, expiresAtMs] = reply as [string, number]
        const key = rest.slice(0, Number(length))
        const id = rest.slice(Number(length) + 1)
        return [{ digest: additionDigest(namespace, space, key, id), answer: result, expiresAtMs }]
      })
      return { items: (await Promise.all(requests)).flat(), next }
    },
  }
}
