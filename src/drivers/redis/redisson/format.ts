/**
 * The stored format of Redisson's `RLock`, and the scripts that use it.
 *
 * A held lock is a hash with a TTL and one field, whose value counts the holder's entries. Redisson names the field
 * `CLIENT:THREAD`, and Holdfast `holdfast:ATTEMPT:GRANTED_MS:HOLDER`. A release publishes `0` on the lock's channel.
 */
import type { LockFormat } from '../../shared/coordination/existing-options.ts'

export const redissonFormat: LockFormat = {
  driver: 'redis()',
  format: 'redisson',
  example: 'order:{key}',
}

/** The channel is in the cluster slot of the key. */
export const channelOf = (key: string): string =>
  `redisson_lock__channel:${key.includes('{') ? key : `{${key}}`}`

export const ownerOf = (attemptId: string): string => `holdfast:${attemptId}:`

/** A template can also match application data, so `holder` is set only if the key has the shape of a lock. */
const prelude = `
local key = KEYS[1]
local leftMs = redis.call('PTTL', key)
local isExpiringHash = leftMs >= 0 and redis.call('TYPE', key).ok == 'hash'
local holder
if isExpiringHash and redis.call('HLEN', key) == 1 then
  local field, entries = unpack(redis.call('HGETALL', key))
  if tonumber(entries) and (field:find('^holdfast:') or field:find('^[%x-]+:%-?%d+$')) then holder = field end
end
local function isHeldBy(owner) return holder and holder:sub(1, #owner) == owner end
local function nowMs()
  local time = redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
end
`

/** ARGV: owner, TTL, holder. Returns `granted`, `taken` or `no-lock`, and the key's TTL. */
export const acquireScript: string = `${prelude}
if isHeldBy(ARGV[1]) then return { 'granted', leftMs } end
if leftMs ~= -2 then return { isExpiringHash and 'taken' or 'no-lock', leftMs } end
redis.call('HSET', key, ARGV[1] .. string.format('%d:', nowMs()) .. ARGV[3], 1)
redis.call('PEXPIRE', key, ARGV[2])
return { 'granted', tonumber(ARGV[2]) }`

/** ARGV: owner, TTL. Returns the new TTL, or 0 if the lock is lost. */
export const renewScript: string = `${prelude}
if not isHeldBy(ARGV[1]) then return 0 end
local ttlMs = math.max(leftMs, tonumber(ARGV[2]))
redis.call('PEXPIRE', key, ttlMs)
return ttlMs`

/**
 * ARGV: owner (empty for any), channel. Returns whether it freed the lock, and the error of `PUBLISH` if there was one.
 * Redisson listens on a shard channel where the server has them; on other servers `SPUBLISH` fails and is not needed.
 */
export const releaseScript: string = `${prelude}
if not isHeldBy(ARGV[1]) then return { 0 } end
redis.pcall('SPUBLISH', ARGV[2], 0)
local published = redis.pcall('PUBLISH', ARGV[2], 0)
redis.call('DEL', key)
return { 1, type(published) == 'table' and published.err or nil }`

/** Returns the holder's field, the TTL and the server's time, or an empty list. */
export const readScript: string = `${prelude}
return holder and { holder, leftMs, nowMs() } or {}`
