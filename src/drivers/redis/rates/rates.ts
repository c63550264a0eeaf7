/**
 * `RateStore` on Redis. Each limit is a short string that expires when the limit has fully refilled. All limits of a namespace
 * share one cluster slot, because a request may cover several.
 *
 * There are two scripts: `takeScript` checks and charges limits, and `stepsScript` does everything else. Their arithmetic
 * is that of `shared/rates/stored-rate.ts`.
 *
 * A limit is stored as `time:used:previous:everyMs`, after one zero for a window or two for a bucket. A value without
 * zeros does not say which it is, so the scripts infer that from its numbers. In a window, `used` counts the calls of
 * the current window and `previous` those of the one before. In a bucket, `used` is the missing tokens times `everyMs`,
 * so that it stays an integer and falls by `count` in each millisecond.
 *
 * A limit's settings can change between two calls, as in a rolling deploy. If converting the stored value to the new
 * settings loses information, the old value is kept under the limit's saved key until it expires. Later calls read
 * both, and take the larger.
 */

import {
  type RateAsk,
  type RateCapabilities,
  type RateStore,
  rateDurationMaxMs,
} from '../../../core/ports/rate-store.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { type RateEngine, rateStore } from '../../shared/rates/rate-store.ts'
import { blockKeyOf, lastResults } from '../../shared/rates/steps.ts'
import type { RedisConnection } from '../client.ts'
import { allowOom } from '../server/out-of-memory.ts'

/** A Lua pattern that captures the zeros and the four numbers of a stored limit. */
const storedLimitPattern = '^(0*)(%d+):(%d+):(%d+):(%d+)$'

/**
 * Applies refunds, resets, blocks and the steps of hit counters.
 *
 * KEYS: the key of each step, and for a refund or `clear` also that of its saved value. ARGV[1]: a flat JSON list with
 * the kind, duration, limit and amount of each step. Returns a flat list with the hits, the time to live, and the rest
 * of a frozen window (or -1) of each step. `RateStep` says what the numbers mean for each kind.
 */
const stepsScript: ReturnType<typeof allowOom> = allowOom(`
local call, format, max = redis.call, string.format, math.max
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- Follows refundRate. The value keeps its own units and its expiry.
local function refund(key, isSaved, isBucket, every, count, cost)
  local zeros, writtenAt, used, previous, storedEvery = string.match(call('GET', key) or '', '${storedLimitPattern}')
  if not writtenAt then return end
  writtenAt, used, previous, storedEvery = tonumber(writtenAt), tonumber(used), tonumber(previous), tonumber(storedEvery)
  -- A saved value of another period never counted the refunded call.
  if isSaved and storedEvery ~= every then return end

  local fromBucket = used >= storedEvery and previous == 0 and (isBucket or used > count or storedEvery ~= every)
  if zeros ~= '' then fromBucket = zeros == '00' end
  if fromBucket then
    used = max(0, used - cost * storedEvery)
    -- Less than one token could be read as a window, so it is stored as one token that was taken earlier.
    if used > 0 and used < storedEvery then
      writtenAt = writtenAt - math.floor((storedEvery - used) * (every / storedEvery) / count)
      used = storedEvery
    end
  else
    -- What exceeds the current window's calls is taken from the previous window.
    previous = max(0, previous - max(0, cost - used))
    used = max(0, used - cost)
  end
  local value = zeros .. format('%d:%d:%d:%d', writtenAt, used, previous, storedEvery)
  call('SET', key, value, 'PX', format('%d', max(1, call('PTTL', key))))
end

-- A counter holds its hits, and expires with its window. A frozen one holds "hits:windowEnd", which no step here changes.
-- The kinds are read, undo, hit, and the hits with a penalty: restart, double and freeze.
-- Returns the hits, the time to live and, if the counter is frozen, the rest of its window.
local function updateCounter(key, kind, windowMs, limit, penaltyMs)
  local ttl = call('PTTL', key)
  local isHit = kind ~= 'read' and kind ~= 'undo'
  local hits = 1
  if ttl <= 0 then
    -- There is no counter, and a hit begins a window.
    if not isHit then return end
    ttl = windowMs
    if ttl > 0 then call('SET', key, '1', 'PX', format('%d', ttl)) end
  else
    -- INCR alone serves the usual hit. It fails on a frozen counter, which is then read like any other.
    hits = isHit and kind ~= 'freeze' and redis.pcall('INCR', key)
    if type(hits) ~= 'number' then
      local storedHits, windowEnd = string.match(call('GET', key), '(%d+):?(%d*)')
      hits = tonumber(storedHits)
      if windowEnd ~= '' then return hits, ttl, max(0, windowEnd - now) end
      if isHit then
        hits = call('INCRBY', key, '1')
      elseif kind == 'undo' and hits > 0 then
        hits = call('INCRBY', key, '-1')
      end
    end
  end
  local isPenalized = isHit and kind ~= 'hit' and hits > limit
  if not isPenalized then return hits, ttl end

  -- The counter now lasts for the penalty instead of its window.
  if kind == 'double' then penaltyMs = math.min(${rateDurationMaxMs}, penaltyMs * 2 ^ math.min(42, hits - limit - 1)) end
  call('SET', key, format(kind == 'freeze' and '%d:%d' or '%d', hits, now + ttl))
  call('PEXPIRE', key, format('%d', penaltyMs))
  return hits, penaltyMs, kind == 'freeze' and ttl
end

local steps = cjson.decode(ARGV[1])
local keyIndex, results, size = 0, {}, 0
for at = 1, #steps, 4 do
  keyIndex = keyIndex + 1
  local key = KEYS[keyIndex]
  local kind, duration, limit, amount = unpack(steps, at, at + 3)
  local hits, ttl, windowLeft
  if kind == 'clear' then
    keyIndex = keyIndex + 1
    call('DEL', key, KEYS[keyIndex])
  elseif kind == 'refund-bucket' or kind == 'refund-window' then
    keyIndex = keyIndex + 1
    refund(key, false, kind == 'refund-bucket', duration, limit, amount)
    refund(KEYS[keyIndex], true, kind == 'refund-bucket', duration, limit, amount)
  elseif kind == 'block' then
    -- A block holds its end, and is only ever lengthened.
    if tonumber(call('GET', key) or 0) < now + duration then
      call('SET', key, format('%d', now + duration), 'PX', format('%d', duration))
    end
  else
    hits, ttl, windowLeft = updateCounter(key, kind, duration, limit, amount)
  end
  size = size + 3
  results[size - 2], results[size - 1], results[size] = hits or 0, ttl or 0, windowLeft or -1
end
return results`)

const capabilities: RateCapabilities = {
  forgets: 'a failover to a replica that missed the last writes, or a restart without persistence',
}

/**
 * Checks requests, each of which has one or more limits, and charges either all limits of a request or none.
 *
 * KEYS: for each limit of each request, its key and those of its saved value and its block. ARGV: for each request the
 * number of its limits, then the algorithm, count, everyMs, capacity and cost of each. Returns the time and a flat
 * list: for each request 1 if it is allowed, then `used:previous:blockedMs` for each of its limits. The algorithm is
 * one of `algorithmCodes`.
 */
const takeScript = allowOom(`
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local argIndex, keyIndex, answers = 1, 0, {}
local function nextNumber()
  argIndex = argIndex + 1
  return tonumber(ARGV[argIndex - 1])
end

-- Converts a stored value to the caller's settings and the present time, as convertRate and stateAt do. Returns used,
-- previous, whether the value had the caller's period, and whether the conversion lost information.
local function usageNow(value, algorithm, count, every, capacity)
  local zeros, writtenAt, used, previous, storedEvery = string.match(value or '', '${storedLimitPattern}')
  if not writtenAt then return 0, 0 end
  writtenAt, used, previous, storedEvery = tonumber(writtenAt), tonumber(used), tonumber(previous), tonumber(storedEvery)
  local isBucket = algorithm == 'b'
  local hasPeriod = storedEvery == every

  -- The zeros say what wrote the value. Without them it is inferred, as in isFromBucket.
  local fromBucket = used >= storedEvery and previous == 0 and (isBucket or used > count or not hasPeriod)
  if zeros ~= '' then fromBucket = zeros == '00' end
  local unitsPerCall = fromBucket and storedEvery or 1
  local exceedsCapacity = used > capacity * unitsPerCall or previous > count
  local isLossy = not hasPeriod or fromBucket ~= isBucket or exceedsCapacity

  if isBucket then
    if unitsPerCall ~= every then used = math.floor(used / unitsPerCall * every) end
    used = math.min(used, capacity * every)
    -- The time is capped at a full refill, which keeps the product small.
    local refill = math.min(math.max(0, now - writtenAt), math.ceil(used / count)) * count
    return math.max(0, used - refill), 0, hasPeriod, isLossy
  end

  used = math.min(count, math.ceil(used / unitsPerCall))
  previous = math.min(count, previous)
  local windowsPassed = math.floor(now / every) - math.floor(writtenAt / every)
  if windowsPassed == 0 then return used, previous, hasPeriod, isLossy end
  return 0, windowsPassed == 1 and used or 0, hasPeriod, isLossy
end

while argIndex <= #ARGV do
  -- 1. Read every limit of the request, and decide. Nothing is written yet.
  local limits, allowed = {}, 1
  for index = 1, nextNumber() do
    local algorithm = ARGV[argIndex]
    argIndex = argIndex + 1
    local count, every, capacity, cost = nextNumber(), nextNumber(), nextNumber(), nextNumber()
    local key, savedKey, blockKey = KEYS[keyIndex + 1], KEYS[keyIndex + 2], KEYS[keyIndex + 3]
    keyIndex = keyIndex + 3
    local stored, saved, blockEnd = unpack(call('MGET', key, savedKey, blockKey))
    local blockedMs = blockEnd and blockEnd - now or 0

    local used, previous, hasPeriod, isLossy = usageNow(stored, algorithm, count, every, capacity)
    local savedUsed, savedPrevious, savedHasPeriod = usageNow(saved, algorithm, count, every, capacity)
    -- If only one value has the caller's period, it gives the previous window, or the same calls would count in both windows.
    if savedHasPeriod and not hasPeriod then previous = 0 end
    if hasPeriod and not savedHasPeriod then savedPrevious = 0 end
    used = math.max(used, savedUsed)
    previous = math.max(previous, savedPrevious)

    -- The comparison is in calls times the period, so that it needs no fractions. A sliding window adds the part of the
    -- previous window that it still covers.
    local taken = algorithm == 'b' and used or used * every
    if algorithm == 's' then taken = taken + previous * (every - now % every) end
    if blockedMs > 0 or taken + cost * every > capacity * every then allowed = 0 end
    local toSave = isLossy and stored or false
    limits[index] = { key, algorithm, count, every, cost, used, previous, savedKey, toSave, blockedMs }
  end
  answers[#answers + 1] = allowed

  -- 2. Charge every limit if all have room, and report each.
  for _, limit in ipairs(limits) do
    local key, algorithm, count, every, cost, used, previous, savedKey, toSave, blockedMs = unpack(limit)
    if allowed == 1 and cost > 0 then
      if toSave then call('SET', savedKey, toSave, 'PX', string.format('%.0f', math.max(1, call('PTTL', key)))) end
      local zeros, ttlMs
      if algorithm == 'b' then
        used = used + cost * every
        zeros = '00'
        ttlMs = math.ceil(used / count) -- until the bucket is full again
      else
        used = used + cost
        zeros = '0'
        ttlMs = 2 * every -- the next window still reads this one
      end
      local value = zeros .. string.format('%.0f:%.0f:%.0f:%.0f', now, used, previous, every)
      call('SET', key, value, 'PX', string.format('%.0f', ttlMs))
    end
    answers[#answers + 1] = string.format('%d:%d:%d', used, previous, blockedMs)
  end
end
return { string.format('%.0f', now), answers }`)

const algorithmCodes = { bucket: 'b', 'fixed-window': 'f', 'sliding-window': 's' } as const

export function redisRates(
  connection: RedisConnection,
  { namespace, timers }: { readonly namespace: string; readonly timers: Timers },
): RateStore {
  const keyOf = (key: string): string => `{${namespace}:rates}:${key}`
  const savedKeyOf = (key: string): string => `{${namespace}:rates}saved:${key}`
  const keysOf = ({ key }: RateAsk): string[] => [
    keyOf(key),
    savedKeyOf(key),
    keyOf(blockKeyOf(key)),
  ]
  const engine: RateEngine = {
    capabilities,
    isPipelined: true,
    async apply(requests) {
      const keys: string[] = []
      const values: (string | number)[] = []
      for (const [kind, key, durationMs, limit, amount] of requests.flat()) {
        keys.push(keyOf(key))
        if (kind === 'clear' || kind.startsWith('refund')) keys.push(savedKeyOf(key))
        values.push(kind, durationMs, limit, amount)
      }
      const reply = await connection.script(stepsScript, keys, [JSON.stringify(values)])
      const at = (index: number): number => Number((reply as readonly unknown[])[index])
      return lastResults(requests, (step) => [at(3 * step), at(3 * step + 1), at(3 * step + 2)])
    },
    async take(requests) {
      const keys = requests.flatMap((limits) => limits.flatMap(keysOf))
      const values = requests.flatMap((limits) => [limits.length, ...limits.flatMap(encodeLimit)])
      const [now, results] = (await connection.script(takeScript, keys, values)) as Reply
      const nowMs = Number(now)
      let offset = 0
      return requests.map((limits) => {
        const allowed = results[offset] === 1
        const texts = results.slice(offset + 1, offset + 1 + limits.length)
        offset += 1 + limits.length
        const states = texts.map((text) => {
          const [used = 0, previous = 0, blockedMs] = String(text).split(':').map(Number)
          return { nowMs, used, previous, blockedMs }
        })
        return { allowed, states }
      })
    },
  }
  return rateStore(engine, timers)
}

type Reply = readonly [now: string, answers: readonly (number | string)[]]

function encodeLimit(limit: RateAsk): readonly (string | number)[] {
  const { algorithm, count, everyMs, burst = count, cost } = limit
  const capacity = algorithm === 'bucket' ? burst : count
  return [algorithmCodes[algorithm], count, everyMs, capacity, cost]
}
