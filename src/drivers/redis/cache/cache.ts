/**
 * `CacheStore` on Redis. Each value is a string, its fill lease is a second string, and each space has a short stream of
 * changed keys. A value starts with its expiry in server time, so a hit is a plain `GET` or `MGET` and needs no script.
 *
 * In a Redis Cluster each key has its own slot, so a change is written first and logged in a second call.
 *
 * A reader that misses claims the key's lease, and its fill is stored only while the lease still has its token. Every
 * put, drop and take deletes the lease, so a value that was loaded before such a change is never stored after it.
 * Watchers read the stream of changed keys to evict their near copies.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'
import type {
  CacheAnswer,
  CacheCapabilities,
  CacheStore,
} from '../../../core/ports/data/cache-store.ts'
import { createBatcher } from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import {
  batchedLeases,
  batchLengthMax,
  type LeaseBatches,
  unbatchedLeases,
} from '../../shared/cache/batched-leases.ts'
import {
  type CacheEngine,
  type CacheKey,
  cacheStore,
  valueMaxBytes,
} from '../../shared/cache/cache-store.ts'
import { burstChangesMax, changesMax } from '../../shared/cache/change-log.ts'
import { scopeOf } from '../../shared/names.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { RedisConnection } from '../client.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { deleteMatching } from './delete-matching.ts'

const capabilities: CacheCapabilities = {
  valueMaxBytes,
  stepMs: 1,
  watchEveryMs: 1_000,
  revives: 'on-failover-or-restart',
}

/**
 * In `CLAIM`, `FILL`, `RELEASE` and `STORE`, KEYS has the value and the lease of each entry.
 *
 * ARGV has a token, and then for each entry the TTL of the lease and the remaining time at which a value counts as
 * stale. Returns each value, its remaining time, and 1 if the lease was granted.
 */
const CLAIM = `
local stored, answers = redis.call('MGET', unpack(KEYS)), {}
for at = 2, #KEYS, 2 do
  local value = stored[at - 1]
  local left = value and redis.call('PTTL', KEYS[at - 1]) or 0
  local given = left <= tonumber(ARGV[at + 1]) and redis.call('SET', KEYS[at], ARGV[1], 'NX', 'PX', ARGV[at])
  answers[at / 2] = {value, left, given and 1 or 0}
end
return answers`
/** ARGV has the token, the text, the TTL and `needsValue` of each entry. Returns 1 for each that was stored. */
const FILL = `
local time, leases, filled, ended = redis.call('TIME'), {}, {}, {}
for at = 2, #KEYS, 2 do leases[at / 2] = KEYS[at] end
local tokens = redis.call('MGET', unpack(leases))
for at = 2, #KEYS, 2 do
  local token, value, retain, needsValue = unpack(ARGV, 2 * at - 3, 2 * at)
  filled[at / 2] = 0
  if tokens[at / 2] == token and (needsValue == '0' or redis.call('EXISTS', KEYS[at - 1]) == 1) then
    local ends = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000) + retain)
    redis.call('SET', KEYS[at - 1], ends .. ' ' .. value, 'PXAT', ends)
    filled[at / 2], ended[#ended + 1] = 1, KEYS[at]
  end
end
if #ended > 0 then redis.call('DEL', unpack(ended)) end
return filled`
/** ARGV has the token of each entry. */
const RELEASE = `
for at = 2, #KEYS, 2 do
  if redis.call('GET', KEYS[at]) == ARGV[at / 2] then redis.call('DEL', KEYS[at]) end
end`

/** ARGV has the text and the TTL of each entry. */
const STORE = `
local time, leases = redis.call('TIME'), {}
for at = 2, #KEYS, 2 do
  local ends = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000) + ARGV[at])
  redis.call('SET', KEYS[at - 1], ends .. ' ' .. ARGV[at - 1], 'PXAT', ends)
  leases[at / 2] = KEYS[at]
end
redis.call('DEL', unpack(leases))`

/**
 * The change log is the last of KEYS. Its channel and `count` new entries are the last of ARGV. Beyond its usual length, it keeps
 * the last 30 seconds and the entry before them, which is the position of a watcher that was idle. Without an old entry, `XREVRANGE`
 * would scan the whole log.
 */
const appendChanges = (count: string): string => `
local count, id = ${count}, nil
for at = #ARGV - count + 1, #ARGV do
  id = redis.call('XADD', KEYS[#KEYS], 'MAXLEN', '~', '${burstChangesMax}', '*', 'keys', ARGV[at])
end
local surplus = (tonumber(redis.pcall('XLEN', KEYS[#KEYS])) or 0) - ${changesMax}
if surplus > 0 and surplus % 100 < count then
  local before = string.format('%.0f', string.match(id, '%d+') - 30000)
  local hasOld = redis.call('XRANGE', KEYS[#KEYS], '-', before, 'COUNT', 1)[1]
  local old = hasOld and redis.call('XREVRANGE', KEYS[#KEYS], before, '-', 'COUNT', 1)[1]
  if old then redis.call('XTRIM', KEYS[#KEYS], 'MINID', '~', old[1], 'LIMIT', surplus) end
end
redis.call('EXPIRE', KEYS[#KEYS], 86400)
redis.pcall('PUBLISH', ARGV[#ARGV - count], '')`
const appendChange = appendChanges('1')

/** Each key gets an entry of its own, so that the length of the log bounds its memory. */
const PUT = STORE + appendChanges('#leases')
const DROP = `redis.call('DEL', unpack(KEYS, 1, #KEYS - 1)) ${appendChange}`
const READ = `return { redis.call('GET', KEYS[1]), redis.call('PTTL', KEYS[1]) }`
const DELETE = `redis.call('DEL', unpack(KEYS))`
const takeEntry = `
local old = { redis.call('GET', KEYS[1]), redis.call('PTTL', KEYS[1]) }
redis.call('DEL', KEYS[1], KEYS[2])`
const TAKE = `${takeEntry} ${appendChange} return old`
const TAKE_UNLOGGED = `${takeEntry} return old`
/** Removes the position of every watcher, which then reports `all`. */
const RESET_LOG = allowOom(`${appendChange} redis.call('XTRIM', KEYS[1], 'MAXLEN', 1)`)
const APPEND = allowOom(appendChange)
/** Returns the id of the last entry. An empty log gets an entry, whose later absence reveals a flush or a restart. */
const LAST_POSITION = allowOom(`
local last = redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)[1]
if last then return last[1] end ${appendChange} return id`)

interface Put extends CacheKey {
  readonly value: string
  readonly retainMs: number
}

type LogEntry = readonly [id: string, fields: readonly [string, string]]

export function redisCache(
  connection: RedisConnection,
  { runtime, namespace }: { readonly runtime: Runtime; readonly namespace: string },
): CacheStore {
  const { clock, random, timers } = runtime
  const prefix = `holdfast:cache:${scopeOf(namespace, '')}`
  const { isCluster, keyPrefix } = connection
  const hashTagged = (space: string, key: string): string =>
    `holdfast:cache:{${scopeOf(namespace, scopeOf(space, key))}}`
  const changeLogKey = (space: string): string =>
    isCluster ? `${hashTagged(space, '')}:changes` : prefix + scopeOf(space, 'changes')
  const valueKey = ({ space, key }: CacheKey): string => `${prefix}${scopeOf(space, 'v:')}${key}`
  const entryKeys = (entry: CacheKey): string[] =>
    isCluster
      ? [`${hashTagged(entry.space, entry.key)}:v`, `${hashTagged(entry.space, entry.key)}:r`]
      : [valueKey(entry), prefix + scopeOf(entry.space, `r:${entry.key}`)]
  const changeArguments = (space: string, keys: readonly string[]) => [
    changeLogKey(space),
    JSON.stringify(keys),
  ]
  /** The server's clock minus ours. It is measured from before the request, so values expire early rather than late. */
  let clockOffsetMs = 0
  let syncedAtMs = Number.NEGATIVE_INFINITY

  async function syncClock(sentMs: number): Promise<void> {
    const [seconds, micros] = (await connection.command('TIME')) as readonly string[]
    clockOffsetMs = Number(seconds) * 1_000 + Number(micros) / 1_000 - sentMs
    syncedAtMs = sentMs
  }

  /** Measures the clock offset alongside a read, once a second. */
  function withClockSync(request: Promise<unknown>, sentMs: number): Promise<unknown> {
    if (sentMs - syncedAtMs <= 1_000) return request
    return Promise.all([request, syncClock(sentMs)]).then(([reply]) => reply)
  }

  const parseReply = (sentMs: number, text: string | null): CacheAnswer =>
    toCacheResult(text, Math.floor(Number.parseInt(text ?? '', 10) - sentMs - clockOffsetMs))

  async function readInCluster(key: CacheKey): Promise<CacheAnswer> {
    const reply = await connection.script(READ, entryKeys(key), [])
    return toCacheResult(...(reply as [string | null, number]))
  }

  /** Logs the keys even if a write has failed, because the copies in near tiers are outdated either way. */
  async function changeInCluster(
    space: string,
    keys: readonly string[],
    write: (redisKeys: readonly string[]) => Promise<unknown>,
  ): Promise<void> {
    const writes = await Promise.allSettled(keys.map((key) => write(entryKeys({ space, key }))))
    const failures = writes.flatMap((result) =>
      result.status === 'rejected' ? [result.reason] : [],
    )
    const isUntouched =
      failures.length === keys.length && failures.every((error) => outcomeOf(error) !== 'unknown')
    await connection
      .script(APPEND, [changeLogKey(space)], changeArguments(space, keys))
      .catch((error: unknown) => failures.push(error))
    if (isUntouched) throw failures[0]
    if (failures.length === 0) return
    const [cause] = failures
    throw new OutcomeUnknownError(
      `the cache "${space}" was changed only in part: ${errorMessage(cause)}`,
      { cause },
    )
  }

  async function putAll(space: string, puts: readonly Put[]): Promise<undefined> {
    const keys: string[] = []
    const values: (string | number)[] = []
    for (const put of puts) {
      keys.push(...entryKeys(put))
      values.push(put.value, put.retainMs)
    }
    keys.push(changeLogKey(space))
    values.push(changeLogKey(space), ...puts.map(({ key }) => JSON.stringify([key])))
    await connection.script(PUT, keys, values)
  }

  const putters = new Map<string, (put: Put) => Promise<void>>()
  function putterOf(space: string): (put: Put) => Promise<void> {
    const putter =
      putters.get(space) ??
      createBatcher<Put, void>({
        defer: timers.defer,
        sizeMax: 100,
        inFlightMax: Number.POSITIVE_INFINITY,
        weight: { of: ({ value }) => value.length, max: batchLengthMax },
        send: (puts) => putAll(space, puts).then(() => []),
        sendAlone: (put) => putAll(space, [put]),
      })
    putters.set(space, putter)
    return putter
  }

  const leases = leaseScripts(connection, random, entryKeys)
  const engine: CacheEngine = {
    capabilities,
    ...(isCluster && {
      servers: () => connection.addresses?.() ?? [],
      serverOf: (space, key) => connection.addressOf?.(keyPrefix + hashTagged(space, key)),
    }),
    async readMany(keys) {
      if (isCluster) return keys.map(readInCluster)
      const sentMs = clock.monotonicMs()
      const request = connection.command('mget', ...keys.map((key) => keyPrefix + valueKey(key)))
      const texts = (await withClockSync(request, sentMs)) as readonly (string | null)[]
      return texts.map((text) => parseReply(sentMs, text))
    },
    readOne(key) {
      if (isCluster) return readInCluster(key)
      const sentMs = clock.monotonicMs()
      const request = connection.command('get', keyPrefix + valueKey(key))
      return withClockSync(request, sentMs).then((text) =>
        parseReply(sentMs, text as string | null),
      )
    },
    ...(isCluster ? unbatchedLeases(leases) : batchedLeases(timers, leases)),
    put(space, key, value, retainMs) {
      if (isCluster) {
        return changeInCluster(space, [key], (redisKeys) =>
          connection.script(STORE, redisKeys, [value, retainMs]),
        )
      }
      return putterOf(space)({ space, key, value, retainMs })
    },
    async drop(space, keys) {
      if (isCluster)
        return changeInCluster(space, keys, (redisKeys) => connection.script(DELETE, redisKeys, []))
      const stored = keys.flatMap((key) => entryKeys({ space, key }))
      await connection.script(DROP, [...stored, changeLogKey(space)], changeArguments(space, keys))
    },
    async take({ space, key }) {
      let old: unknown
      if (isCluster) {
        await changeInCluster(space, [key], async (redisKeys) => {
          old = await connection.script(TAKE_UNLOGGED, redisKeys, [])
        })
      } else {
        const keys = [...entryKeys({ space, key }), changeLogKey(space)]
        old = await connection.script(TAKE, keys, changeArguments(space, [key]))
      }
      return toCacheResult(...(old as [string | null, number]))
    },
    async clear(space) {
      // Leases go first. In a single scan, a fill could turn a lease ahead of the cursor into a value behind it.
      for (const template of entryKeys({ space, key: '*' }).reverse())
        await deleteMatching(connection, template)
      await connection.script(RESET_LOG, [changeLogKey(space)], changeArguments(space, []))
    },
    async changes(space, after) {
      if (after !== undefined) {
        const reply = await connection.command(
          'XRANGE',
          keyPrefix + changeLogKey(space),
          after,
          '+',
        )
        const [first, ...later] = reply as readonly LogEntry[]
        const keys = later.flatMap(([, fields]) => JSON.parse(fields[1]) as string[])
        // If the entry at the watcher's position is gone, later ones may be missing too, so all keys count as changed.
        if (first?.[0] === after) return { position: later.at(-1)?.[0] ?? after, keys }
      }
      const position = await connection.script(
        LAST_POSITION,
        [changeLogKey(space)],
        changeArguments(space, []),
      )
      return { position: String(position), keys: 'all' }
    },
    listen: (space, wake) =>
      subscribeWithRetry(timers, wake, (message) =>
        connection.subscribe(changeLogKey(space), { message, missed: message }),
      ),
  }
  return cacheStore(engine, runtime, connection.outages)
}

function leaseScripts(
  connection: RedisConnection,
  random: Runtime['random'],
  entryKeys: (entry: CacheKey) => string[],
): LeaseBatches {
  function run(script: string, entries: readonly CacheKey[], values: readonly (string | number)[]) {
    const keys: string[] = []
    for (const entry of entries) keys.push(...entryKeys(entry))
    return connection.script(script, keys, values)
  }
  return {
    async claim(claims) {
      const token = random.id('cache-right')
      const values: (string | number)[] = [token]
      for (const { ttlMs, staleMs } of claims) values.push(ttlMs, staleMs)
      const replies = (await run(CLAIM, claims, values)) as readonly unknown[]
      return claims.map(({ space, key }, index) => {
        const [text, remainingMs, granted] = replies[index] as [string | null, number, number]
        const { value, leftMs } = toCacheResult(text, remainingMs)
        return { value, leftMs, right: granted === 1 ? { space, key, token } : undefined }
      })
    },
    async fill(fills) {
      const values: (string | number)[] = []
      for (const { token, value, retainMs, needsValue } of fills)
        values.push(token, value, retainMs, needsValue ? 1 : 0)
      return ((await run(FILL, fills, values)) as readonly number[]).map((count) => count === 1)
    },
    release: (leases) =>
      run(
        RELEASE,
        leases,
        leases.map(({ token }) => token),
      ),
  }
}

function toCacheResult(text: string | null, remainingMs: number): CacheAnswer {
  if (text === null) return { leftMs: 0 }
  return { value: text.slice(text.indexOf(' ') + 1), leftMs: Math.max(1, remainingMs) }
}
