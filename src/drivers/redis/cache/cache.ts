/**
 * `CacheStore` on Redis. Each value is a string, its fill lease is a second string, and each space has a short stream of
 * changed keys. A value starts with its expiry in server time, so a hit is a plain `GET` or `MGET` and needs no script.
 *
 * In a Redis Cluster each key has its own slot, so a change is written first and logged in a second call.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../errors.ts'
import type { CacheAnswer, CacheCapabilities, CacheStore } from '../../../ports/data/cache-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import {
  type CacheEngine,
  type CacheKey,
  cacheStore,
  valueMaxBytes,
} from '../../shared/cache/cache-store.ts'
import { changesMax } from '../../shared/cache/change-log.ts'
import { scopeOf } from '../../shared/names.ts'
import { subscribeWithRetry } from '../../shared/subscribe-with-retry.ts'
import type { RedisConnection } from '../client.ts'
import { whenFull } from '../server/when-full.ts'

const capabilities: CacheCapabilities = {
  valueMaxBytes,
  stepMs: 1,
  watchEveryMs: 1_000,
  revives: 'on-failover-or-restart',
}

const CLAIM = `
local value, left = redis.call('GET', KEYS[1]), redis.call('PTTL', KEYS[1])
local given = left <= tonumber(ARGV[3]) and redis.call('SET', KEYS[2], ARGV[1], 'NX', 'PX', ARGV[2])
return {value, left, given and 1 or 0}`

const store = `
local time = redis.call('TIME')
local ends = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000) + ARGV[2])
redis.call('SET', KEYS[1], ends .. ' ' .. ARGV[1], 'PXAT', ends)
redis.call('DEL', KEYS[2])`

/** The change log is the last of KEYS. Its channel and the new entry are the last two of ARGV. */
const append = `
local id = redis.call('XADD', KEYS[#KEYS], 'MAXLEN', '~', ${changesMax}, '*', 'keys', ARGV[#ARGV])
redis.call('EXPIRE', KEYS[#KEYS], 86400)
redis.pcall('PUBLISH', ARGV[#ARGV - 1], '')`

const FILL = `if redis.call('GET', KEYS[2]) ~= ARGV[3] then return 0 end ${store} return 1`
const RELEASE = `if redis.call('GET', KEYS[2]) == ARGV[1] then redis.call('DEL', KEYS[2]) end`
const PUT = store + append
const DROP = `redis.call('DEL', unpack(KEYS, 1, #KEYS - 1)) ${append}`
const LOOK = `return { redis.call('GET', KEYS[1]), redis.call('PTTL', KEYS[1]) }`
const DELETE = `redis.call('DEL', unpack(KEYS))`
const APPEND = whenFull(append)
/** Returns the id of the last entry. An empty log gets an entry, whose later absence reveals a flush or a restart. */
const END = whenFull(`
local last = redis.call('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)[1]
if last then return last[1] end ${append} return id`)

type LogEntry = readonly [id: string, fields: readonly [string, string]]

export function redisCache(
  connection: RedisConnection,
  { runtime, namespace }: { readonly runtime: Runtime; readonly namespace: string },
): CacheStore {
  const { clock, random, timers } = runtime
  const prefix = `holdfast:cache:${scopeOf(namespace, '')}`
  const { isCluster, keyPrefix } = connection
  const tagOf = (space: string, key: string): string =>
    `holdfast:cache:{${scopeOf(namespace, scopeOf(space, key))}}`
  const logOf = (space: string): string =>
    isCluster ? `${tagOf(space, '')}:changes` : prefix + scopeOf(space, 'changes')
  const valueKey = ({ space, key }: CacheKey): string => `${prefix}${scopeOf(space, 'v:')}${key}`
  const keysOf = (one: CacheKey): string[] =>
    isCluster
      ? [`${tagOf(one.space, one.key)}:v`, `${tagOf(one.space, one.key)}:r`]
      : [valueKey(one), prefix + scopeOf(one.space, `r:${one.key}`)]
  const change = (space: string, keys: readonly string[]) => [logOf(space), JSON.stringify(keys)]
  /** The server's clock minus ours. It is measured from before the request, so values expire early rather than late. */
  let aheadMs = 0
  let comparedAtMs = Number.NEGATIVE_INFINITY

  async function compareClocks(askedMs: number): Promise<void> {
    const [seconds, micros] = (await connection.command('TIME')) as readonly string[]
    aheadMs = Number(seconds) * 1_000 + Number(micros) / 1_000 - askedMs
    comparedAtMs = askedMs
  }

  /** Measures the clock offset alongside a read, once a second. */
  function withClocks(asked: Promise<unknown>, askedMs: number): Promise<unknown> {
    if (askedMs - comparedAtMs <= 1_000) return asked
    return Promise.all([asked, compareClocks(askedMs)]).then(([reply]) => reply)
  }

  const answerAt = (askedMs: number, text: string | null): CacheAnswer =>
    answerOf(text, Math.floor(Number.parseInt(text ?? '', 10) - askedMs - aheadMs))

  async function lookInCluster(key: CacheKey): Promise<CacheAnswer> {
    const reply = await connection.script(LOOK, keysOf(key), [])
    return answerOf(...(reply as [string | null, number]))
  }

  /** Logs the keys even if a write has failed, because it may have taken effect. */
  async function changeInCluster(
    space: string,
    keys: readonly string[],
    write: (own: readonly string[]) => Promise<unknown>,
  ): Promise<void> {
    const writes = await Promise.allSettled(keys.map((key) => write(keysOf({ space, key }))))
    const failures = writes.flatMap((one) => (one.status === 'rejected' ? [one.reason] : []))
    const isUntouched =
      failures.length === keys.length && failures.every((one) => outcomeOf(one) !== 'unknown')
    if (isUntouched) throw failures[0]
    await connection
      .script(APPEND, [logOf(space)], change(space, keys))
      .catch((error: unknown) => failures.push(error))
    if (failures.length === 0) return
    const [cause] = failures
    throw new OutcomeUnknownError(
      `the cache "${space}" was changed only in part: ${errorMessage(cause)}`,
      { cause },
    )
  }

  const engine: CacheEngine = {
    capabilities,
    async readMany(keys) {
      if (isCluster) return Promise.all(keys.map(lookInCluster))
      const askedMs = clock.monotonicMs()
      const asked = connection.command('mget', ...keys.map((key) => keyPrefix + valueKey(key)))
      const texts = (await withClocks(asked, askedMs)) as readonly (string | null)[]
      return texts.map((text) => answerAt(askedMs, text))
    },
    lookAlone(key) {
      if (isCluster) return lookInCluster(key)
      const askedMs = clock.monotonicMs()
      const asked = connection.command('get', keyPrefix + valueKey(key))
      return withClocks(asked, askedMs).then((text) => answerAt(askedMs, text as string | null))
    },
    async claim(key, { ttlMs, staleMs }) {
      const token = random.id('cache-right')
      const reply = await connection.script(CLAIM, keysOf(key), [token, ttlMs, staleMs])
      const [text, leftMs, given] = reply as readonly [string | null, number, number]
      return { ...answerOf(text, leftMs), right: given === 1 ? { ...key, token } : undefined }
    },
    async fill(right, value, retainMs) {
      return (await connection.script(FILL, keysOf(right), [value, retainMs, right.token])) === 1
    },
    async release(right) {
      await connection.script(RELEASE, keysOf(right), [right.token])
    },
    async put(space, key, value, retainMs) {
      if (isCluster) {
        return changeInCluster(space, [key], (own) =>
          connection.script(store, own, [value, retainMs]),
        )
      }
      const keys = [...keysOf({ space, key }), logOf(space)]
      await connection.script(PUT, keys, [value, retainMs, ...change(space, [key])])
    },
    async drop(space, keys) {
      if (isCluster)
        return changeInCluster(space, keys, (own) => connection.script(DELETE, own, []))
      const stored = keys.flatMap((key) => keysOf({ space, key }))
      await connection.script(DROP, [...stored, logOf(space)], change(space, keys))
    },
    async changes(space, after) {
      if (after !== undefined) {
        const reply = await connection.command('XRANGE', keyPrefix + logOf(space), after, '+')
        const [known, ...later] = reply as readonly LogEntry[]
        const keys = later.flatMap(([, fields]) => JSON.parse(fields[1]) as string[])
        if (known?.[0] === after) return { position: later.at(-1)?.[0] ?? after, keys }
      }
      const position = await connection.script(END, [logOf(space)], change(space, []))
      return { position: String(position), keys: 'all' }
    },
    listen: (space, wake) =>
      subscribeWithRetry(timers, wake, (message) =>
        connection.subscribe(logOf(space), { message, missed: message }),
      ),
  }
  return cacheStore(engine, timers, connection.outages)
}

function answerOf(text: string | null, leftMs: number): CacheAnswer {
  if (text === null) return { leftMs: 0 }
  return { value: text.slice(text.indexOf(' ') + 1), leftMs: Math.max(1, leftMs) }
}
