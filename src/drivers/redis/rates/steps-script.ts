/**
 * The script for refunds, resets, blocks and hit counters on Redis.
 */
import { rateDurationMaxMs } from '../../../core/ports/rate-store.ts'
import { allowOom } from '../server/out-of-memory.ts'

/**
 * KEYS: the key of each step, and for a refund or `clear` also that of its saved value. ARGV[1]: the steps without their keys, as
 * one flat JSON list. A block holds its end. A counter holds its hits, or `hits:windowEnd` while it is frozen.
 * `refund` follows `refundRate` in `stored-rate.ts`. Returns the three numbers of each step in one flat list.
 */
export const stepsScript: ReturnType<typeof allowOom> = allowOom(`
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
