/**
 * `RateStore` on Redis. Each limit is a short string that expires when the limit has fully refilled. All limits of a namespace
 * share one cluster slot, because a request may cover several.
 *
 * There are two scripts: `takeScript` checks and charges limits, and `stepsScript` does everything else. The Lua text
 * is sent to Redis with its comments, so the explanations stand before each script.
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

/**
 * Applies refunds, resets, blocks and the steps of hit counters.
 *
 * KEYS: the key of each step, and for a refund or `clear` also that of its saved value. ARGV[1]: a flat JSON list with
 * the kind, duration, limit and amount of each step. Returns a flat list with the hits, the time to live, and the rest
 * of a frozen window (or -1) of each step.
 *
 * - A block holds its end, and is only ever lengthened.
 * - `refund` follows `refundRate` in `stored-rate.ts`. Its first branch is for a bucket, and its second for a window.
 * - `count` keeps a counter, which holds its hits and expires with its window. `read` and `undo` add no hit, and `hit`
 *   never penalizes. For the other kinds, a hit beyond the limit makes the counter last for `amount` instead. `double`
 *   doubles that with each further hit. `freeze` stores `hits:windowEnd`, which no hit changes.
 */
const stepsScript: ReturnType<typeof allowOom> = allowOom(`
local call, format, max = redis.call, string.format, math.max
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local steps, place, results, size = cjson.decode(ARGV[1]), 0, {}, 0

local function refund(key, isSaved, isBucket, every, count, cost)
  local zeros, was, used, previous, unit = string.match(call('GET', key) or '', '^(0*)(%d+):(%d+):(%d+):(%d+)$')
  if not was then return end
  was, used, previous, unit = tonumber(was), tonumber(used), tonumber(previous), tonumber(unit)
  if isSaved and unit ~= every then return end
  if zeros == '00' or zeros == '' and used >= unit and previous == 0 and (isBucket or used > count or unit ~= every) then
    used = max(0, used - cost * unit)
    if used > 0 and used < unit then was, used = was - math.floor((unit - used) * (every / unit) / count), unit end
  else
    used, previous = max(0, used - cost), max(0, previous - max(0, cost - used))
  end
  call('SET', key, zeros .. format('%d:%d:%d:%d', was, used, previous, unit), 'PX', format('%d', max(1, call('PTTL', key))))
end

local function count(key, kind, duration, limit, amount)
  local ttl, hits = call('PTTL', key), 1
  local isHit = kind ~= 'read' and kind ~= 'undo'
  if ttl <= 0 then
    if not isHit then return end
    ttl = duration
    if ttl > 0 then call('SET', key, '1', 'PX', format('%d', ttl)) end
  else
    -- INCR fails on a frozen counter.
    hits = isHit and kind ~= 'freeze' and redis.pcall('INCR', key)
    if type(hits) ~= 'number' then
      local stored, windowEnds = string.match(call('GET', key), '(%d+):?(%d*)')
      hits = tonumber(stored)
      if windowEnds ~= '' then return hits, ttl, max(0, windowEnds - now) end
      if isHit or kind == 'undo' and hits > 0 then hits = call('INCRBY', key, isHit and '1' or '-1') end
    end
  end
  if kind == 'hit' or not isHit or hits <= limit then return hits, ttl end
  if kind == 'double' then amount = math.min(${rateDurationMaxMs}, amount * 2 ^ math.min(42, hits - limit - 1)) end
  call('SET', key, format(kind == 'freeze' and '%d:%d' or '%d', hits, now + ttl))
  call('PEXPIRE', key, format('%d', amount))
  return hits, amount, kind == 'freeze' and ttl
end

for at = 1, #steps, 4 do
  place = place + 1
  local key, kind, duration, limit, amount = KEYS[place], unpack(steps, at, at + 3)
  local hits, ttl, windowLeft
  if kind == 'clear' then
    place = place + 1
    call('DEL', key, KEYS[place])
  elseif kind == 'refund-bucket' or kind == 'refund-window' then
    place = place + 1
    refund(key, false, kind == 'refund-bucket', duration, limit, amount)
    refund(KEYS[place], true, kind == 'refund-bucket', duration, limit, amount)
  elseif kind ~= 'block' then
    hits, ttl, windowLeft = count(key, kind, duration, limit, amount)
  elseif tonumber(call('GET', key) or 0) < now + duration then
    call('SET', key, format('%d', now + duration), 'PX', format('%d', duration))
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
 * list: for each request 1 if it is allowed, then `used:previous:blockedMs` for each of its limits.
 *
 * `present` converts a stored value to the present time and the caller's settings, as `stored-rate.ts` does. It returns
 * `used`, `previous`, whether the value had the same period, and whether the conversion lost information. The first
 * inner loop only reads and decides, and the second one writes.
 */
const takeScript = allowOom(`
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local at, place, answers = 1, 0, {}
local function number() at = at + 1; return tonumber(ARGV[at - 1]) end

local function present(value, algorithm, count, every, capacity)
  local zeros, was, used, previous, unit = string.match(value or '', '^(0*)(%d+):(%d+):(%d+):(%d+)$')
  if not was then return 0, 0 end
  was, used, previous, unit = tonumber(was), tonumber(used), tonumber(previous), tonumber(unit)
  local fromBucket = used >= unit and previous == 0 and (algorithm == 'b' or used > count or unit ~= every)
  if zeros ~= '' then fromBucket = zeros == '00' end
  local perCall = fromBucket and unit or 1
  local isLossy = unit ~= every or fromBucket ~= (algorithm == 'b') or used > capacity * perCall or previous > count
  if algorithm == 'b' then
    if perCall ~= every then used = math.floor(used / perCall * every) end
    used = math.min(used, capacity * every)
    local refill = math.min(math.max(0, now - was), math.ceil(used / count)) * count
    return math.max(0, used - refill), 0, unit == every, isLossy
  end
  used, previous = math.min(count, math.ceil(used / perCall)), math.min(count, previous)
  local stretch, own = math.floor(was / every), math.floor(now / every)
  if stretch == own then return used, previous, unit == every, isLossy end
  return 0, stretch == own - 1 and used or 0, unit == every, isLossy
end

while at <= #ARGV do
  local limits, allowed = {}, 1
  for index = 1, number() do
    place = place + 3
    local algorithm = ARGV[at]
    at = at + 1
    local count, every, capacity, cost = number(), number(), number(), number()
    local key, savedKey = KEYS[place - 2], KEYS[place - 1]
    local stored, saved, block = unpack(call('MGET', key, savedKey, KEYS[place]))
    local blocked = block and block - now or 0
    local used, previous, hasPeriod, isLossy = present(stored, algorithm, count, every, capacity)
    local savedUsed, savedPrevious, savedHasPeriod = present(saved, algorithm, count, every, capacity)
    if savedHasPeriod and not hasPeriod then previous = 0 end
    if hasPeriod and not savedHasPeriod then savedPrevious = 0 end
    used, previous = math.max(used, savedUsed), math.max(previous, savedPrevious)
    local taken = algorithm == 'b' and used or used * every
    if algorithm == 's' then taken = taken + previous * (every - now % every) end
    if blocked > 0 or taken + cost * every > capacity * every then allowed = 0 end
    limits[index] = { key, algorithm, count, every, cost, used, previous, savedKey, isLossy and stored or false, blocked }
  end
  answers[#answers + 1] = allowed
  for _, limit in ipairs(limits) do
    local key, algorithm, count, every, cost, used, previous, savedKey, toSave, blocked = unpack(limit)
    if allowed == 1 and cost > 0 then
      if toSave then call('SET', savedKey, toSave, 'PX', string.format('%.0f', math.max(1, call('PTTL', key)))) end
      used = used + (algorithm == 'b' and cost * every or cost)
      local keep = algorithm == 'b' and math.ceil(used / count) or 2 * every
      local value = (algorithm == 'b' and '00' or '0') .. string.format('%.0f:%.0f:%.0f:%.0f', now, used, previous, every)
      call('SET', key, value, 'PX', string.format('%.0f', keep))
    end
    answers[#answers + 1] = string.format('%d:%d:%d', used, previous, blocked)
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
