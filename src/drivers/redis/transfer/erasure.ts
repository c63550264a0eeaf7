/**
 * `ErasureAccess` on a Redis server or a Redis Cluster.
 */
import type { CacheItem, ErasureAccess } from '../../../core/ports/transfer/erasure.ts'
import { scopeOf } from '../../shared/names.ts'
import { bucketCount } from '../cluster/records.ts'
import { crc16 } from '../cluster/slots.ts'
import { toStreamId } from '../logs/entries.ts'
import { redisLogKeys } from '../logs/keys.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'
import { recordKeys, recordTag } from '../records.ts'
import { allowOom } from '../server/out-of-memory.ts'
import type { RedisTransferContext } from './context.ts'
import { readClock } from './records.ts'
import { scanKeys } from './scan.ts'

/** A value can be a megabyte. */
const readsAtOnce = 32

/** Removes every trace of a record, if it has expired. ARGV: key. */
const purgeScript = allowOom(`${readClock}
local versions, values, names, due, ends = unpack(KEYS)
local expires = call('ZSCORE', ends, ARGV[1])
if not expires or tonumber(expires) > now then return end
for _, hash in ipairs({ versions, values }) do call('HDEL', hash, ARGV[1]) end
for _, set in ipairs({ names, due, ends }) do call('ZREM', set, ARGV[1]) end`)
const deleteEntryScript = allowOom(`redis.call('XDEL', KEYS[1], ARGV[1])`)
const trimScript = allowOom(`redis.call('XTRIM', KEYS[1], 'MAXLEN', 1)`)
const getScript = `return redis.call('GET', KEYS[1])`
/** ARGV: the start of the range. */
const changesScript = `return redis.call('XRANGE', KEYS[1], ARGV[1], '+', 'COUNT', 100)`

type Change = readonly [id: string, fields: readonly [name: string, keys: string]]

export function redisErasure(context: RedisTransferContext): ErasureAccess {
  const { connection, namespace } = context
  const { isCluster, script } = connection
  const scope = scopeOf(namespace, '')
  const cachePrefix = `holdfast:cache:${isCluster ? '{' : ''}${scope}`
  const logKeys = redisLogKeys(context)
  const changeLogKey = (space: string): string =>
    cachePrefix + scopeOf(space, isCluster ? '}:changes' : 'changes')

  /** Reverses the naming of `cache/cache.ts`. `key` is absent for a change log and for a lease. */
  function parseCacheKey(stored: string): { readonly space: string; readonly key?: string } {
    const scoped = stored.slice(cachePrefix.length)
    const start = scoped.indexOf(':') + 1
    const space = scoped.slice(start, start + Number.parseInt(scoped, 10))
    const rest = scoped.slice(start + space.length + 1)
    const [, key] = (isCluster ? /^(.*)\}:v$/s : /^v:(.*)$/s).exec(rest) ?? []
    return key === undefined ? { space } : { space, key }
  }

  async function readCacheEntry(stored: string): Promise<readonly CacheItem[]> {
    const { space, key } = parseCacheKey(stored)
    if (key === undefined) return []
    const text = String((await script(getScript, [stored], [])) ?? '')
    // The value follows its expiry.
    return [{ type: 'entry', space, key, value: text.slice(text.indexOf(' ') + 1) }]
  }

  async function* readChanges(space: string): AsyncIterable<CacheItem> {
    for (let from: string | undefined = '-'; from !== undefined;) {
      const page = (await script(changesScript, [changeLogKey(space)], [from])) as Change[]
      for (const [, [, keys]] of page) yield { type: 'change', space, keys }
      from = page.length === 0 ? undefined : `(${page.at(-1)?.[0]}`
    }
  }

  return {
    async purgeRecord(space, key) {
      const buckets = isCluster ? [undefined, crc16(key) % bucketCount] : [undefined]
      for (const bucket of buckets)
        await script(purgeScript, recordKeys(recordTag(namespace, space, bucket)), [key])
    },
    async deleteLogEntry(log, partition, position) {
      // The settings say whether the log is sharded.
      await logKeys.readShape(log)
      await script(deleteEntryScript, [logKeys.stream(log, partition)], [toStreamId(position)])
    },
    async *cacheItems() {
      const spaces = new Set<string>()
      for await (const keys of scanKeys(connection, `${escapeGlob(cachePrefix)}*`)) {
        for (const stored of keys) spaces.add(parseCacheKey(stored).space)
        for (let from = 0; from < keys.length; from += readsAtOnce) {
          const reads = keys.slice(from, from + readsAtOnce).map(readCacheEntry)
          yield* (await Promise.all(reads)).flat()
        }
      }
      for (const space of spaces) yield* readChanges(space)
    },
    async trimCacheChanges(space) {
      await script(trimScript, [changeLogKey(space)], [])
    },
    async *otherKeys() {
      const patterns = [
        ['lock', `holdfast:lease:{${escapeGlob(scope)}*`],
        ['counter', `{holdfast:records*:${escapeGlob(scope)}*}:id:*`],
      ] as const
      for (const [feature, pattern] of patterns) {
        for await (const keys of scanKeys(connection, pattern))
          yield* keys.map((text) => ({ feature, text }))
      }
    },
  }
}
