/**
 * The records of a Redis server or a Redis Cluster, for `holdfast move`.
 */
import type { Collection } from '../../../ports/transfer/collection.ts'
import type { RecordItem, Transfer } from '../../../ports/transfer/transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import { additionDigest } from '../../shared/transfer/addition-digest.ts'
import { bucketCount } from '../cluster/records.ts'
import { checksumOf } from '../cluster/slots.ts'
import { literal } from '../namespace/prefix-move.ts'
import { recordKeys, recordTag } from '../records.ts'
import type { RedisTransferContext } from './context.ts'
import { scanKeys, scanPage } from './scan.ts'

export const clock = `
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)`
const prelude = `${clock}
local versions, values, names, due, ends = unpack(KEYS)`

/** ARGV: start of the range. Returns the last key if more may follow, and the records. */
const readScript = `${prelude}
local page, bytes = {}, 0
for at, key in ipairs(call('ZRANGEBYLEX', names, ARGV[1], '+', 'LIMIT', 0, 1000)) do
  local expires = call('ZSCORE', ends, key)
  if not expires or tonumber(expires) > now then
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

const additionScript = `${clock}
local answer = call('GET', KEYS[1])
return answer and { answer, now + call('PTTL', KEYS[1]) }`

type Row = readonly [key: string, value: string, version: string, due: string, expires: string]

const timeOf = (score: string): number | undefined =>
  score === '' ? undefined : Math.round(Number(score))

export interface RedisRecordItems extends Collection<RecordItem> {
  highestVersion(): Promise<bigint>
  readonly additions: Transfer['additions']
}

export function redisRecordItems(context: RedisTransferContext): RedisRecordItems {
  const { connection, namespace, settings, spreads } = context
  const scope = scopeOf(namespace, '')
  const pattern = `{holdfast:records*:${literal(scope)}`
  const keysOf = (space: string, bucket: number | undefined): string[] =>
    recordKeys(recordTag(namespace, space, bucket))

  /** @returns the bucket, and what follows the namespace. */
  function split(key: string): readonly [bucket: number | undefined, rest: string] | undefined {
    const [head = '', bucket] = /^\{holdfast:records(?:-(\d+))?:/.exec(key) ?? []
    if (!key.startsWith(head + scope)) return undefined
    return [
      bucket === undefined ? undefined : Number(bucket),
      key.slice(head.length + scope.length),
    ]
  }

  async function summaries() {
    const found: { space: string; version: bigint; count: number }[] = []
    for await (const keys of scanKeys(connection, `${pattern}*}:versions`)) {
      for (const [bucket, rest] of keys.map(split).filter((one) => one !== undefined)) {
        const space = rest.slice(0, -'}:versions'.length)
        const answer = await connection.script(summaryScript, keysOf(space, bucket), [])
        const [version, count] = answer as [string, number]
        found.push({ space, version: BigInt(version), count })
      }
    }
    return found
  }

  return {
    names: async () => [
      ...new Set((await summaries()).flatMap(({ space, count }) => (count > 0 ? [space] : []))),
    ],
    highestVersion: async () =>
      (await summaries()).reduce((most, { version }) => (version > most ? version : most), 0n),

    // The cursor is a bucket and a key. The unsharded space comes first, as bucket -1.
    async read(name, after = '-1 ') {
      const bucket = Number.parseInt(after, 10)
      const key = after.slice(after.indexOf(' ') + 1)
      const keys = keysOf(name, bucket < 0 ? undefined : bucket)
      const answer = await connection.script(readScript, keys, [key === '' ? '-' : `(${key}`])
      const [last, rows] = answer as [string, Row[]]
      const items = rows.map(
        ([key, value, version, due, expires]): RecordItem => ({
          ...{ type: 'record', key, value, local: { version } },
          ...{ dueAtMs: timeOf(due), expiresAtMs: timeOf(expires) },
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
      const shares = new Map<number | undefined, (string | number)[]>()
      for (const { key, value, dueAtMs = '', expiresAtMs = '', local } of items) {
        const bucket = buckets === 1 ? undefined : checksumOf(key) % bucketCount
        const values = shares.get(bucket) ?? []
        values.push(key, value, local.version, dueAtMs, expiresAtMs)
        shares.set(bucket, values)
      }
      for (const [bucket, values] of shares) {
        await connection.script(writeScript, keysOf(name, bucket), values)
      }
      return undefined
    },

    async additions(after) {
      const { items: keys, next } = await scanPage(connection, `${pattern}*}:id:*`, after)
      const all = keys.map(async (stored) => {
        const [, space, length, rest = ''] =
          /^(.*?)\}:id:(\d+):(.*)$/s.exec(split(stored)?.[1] ?? '') ?? []
        const found = space && (await connection.script(additionScript, [stored], []))
        if (!space || !found) return []
        const [answer, expiresAtMs] = found as [string, number]
        const [key, id] = [rest.slice(0, Number(length)), rest.slice(Number(length) + 1)]
        return [{ digest: additionDigest(namespace, space, key, id), answer, expiresAtMs }]
      })
      return { items: (await Promise.all(all)).flat(), next }
    },
  }
}
