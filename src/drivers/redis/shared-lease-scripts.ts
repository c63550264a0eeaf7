/**
 * The Lua scripts for semaphores and read-write locks in Redis. Holders are in a sorted set, by lease expiry. Each member is
 * `x` (exclusive) or `s` (a reader), followed by the attempt id. A hash (`notes`) has "token/capacity holder" for each member,
 * and the waiter that has a reservation. The wait queue works as in `lease-scripts.ts`.
 *
 * Besides the holders, `notes` has `last`, the last token; `least`, a lower bound of the holders' capacities; and
 * `head` and `until`, the waiter that has a turn and when that turn ends. Every script first removes the holders that
 * have expired. `tell` wakes the head of the queue whenever there may be room.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { turnMs, waitQueueFunctions } from './lease-scripts.ts'
import { allowOom } from './server/out-of-memory.ts'

/** `KEYS`: the lease, its wait queue, its metadata hash, and its waiters' deadlines and arrivals. */
const prelude = `local key = KEYS[1] ${waitQueueFunctions}
local notes = KEYS[3]
for _, dead in ipairs(call('ZRANGEBYSCORE', key, '-inf', nowMs)) do
  call('ZREM', key, dead)
  call('HDEL', notes, dead)
end
local function keep(ttl) -- both live at least as long as this lease, and tokens a minute longer
  if call('PTTL', key) < ttl then call('PEXPIRE', key, ttl) end
  if call('PTTL', notes) < ttl + 60000 then call('PEXPIRE', notes, ttl + 60000) end
end
-- There may be room: the first in line has a turn if it has priority; otherwise it only hears of it, and gives up its place.
local function tell()
  local two = call('LRANGE', line, 0, 1)
  if not two[1] then return end
  if hasPriority(two[1]) then
    -- Unfair waiters send few heartbeats, so the turn of one that stays silent is not extended.
    if isFair(two[1]) or call('HGET', notes, 'head') ~= two[1] then
      call('HSET', notes, 'head', two[1], 'until', nowMs + ${turnMs})
    end
    if call('PTTL', notes) < ${turnMs} then call('PEXPIRE', notes, 60000) end
  else
    removeHead()
  end
  wake(two[1], 0)
  if two[2] then wake(two[2], ${turnMs}) end
end
local function drop(attempt)
  local held = call('ZREM', key, 'x' .. attempt) + call('ZREM', key, 's' .. attempt)
  call('HDEL', notes, 'x' .. attempt, 's' .. attempt)
  return held
end`

/**
 * `ARGV`: attempt, time to live, holder, place, channel, time waited, kind, capacity (0 for a read-write lock). Returns
 * the token and its time to live, or 0 and the delay before the next try. The token is -1 if the wait queue is full.
 *
 * 1. A caller that already holds the lease gets its token again.
 * 2. There is `room` if both the caller's capacity and the smallest one among the holders allow another holder.
 * 3. Even then the caller yields to a head of the queue that has priority. A head that has missed its turn is removed,
 *    and the next one is considered.
 * 4. Without room the caller joins the queue. Otherwise it becomes a holder, and wakes the next waiter if more may fit.
 */
export const acquireSharedScript: string = allowOom(`${prelude}
local attempt, ttl, holder, place, channel, waited, kind, capacity = unpack(ARGV)
ttl, waited, capacity = tonumber(ttl), tonumber(waited), tonumber(capacity)
local me = kind .. attempt
local ends = call('ZSCORE', key, me)
if ends then return { tonumber(string.match(call('HGET', notes, me), '^%d+')), ends - nowMs } end

local first = call('ZRANGE', key, 0, 0, 'WITHSCORES')
local waitMs = first[2] and first[2] - nowMs or ${turnMs}
local room
if capacity > 0 then room = call('ZCARD', key) < capacity
elseif kind == 's' then room = not first[1] or sub(first[1], 1, 1) == 's'
else room = not first[1] end
-- The smallest capacity among the holders counts. 'least' is never above it, and is worked out anew before it refuses.
local own = kind == 's' and 1e9 or math.max(capacity, 1)
local least, count = tonumber(call('HGET', notes, 'least') or own), call('ZCARD', key)
if room and count >= least then
  least = own
  for _, other in ipairs(call('ZRANGE', key, 0, -1)) do
    least = math.min(least, tonumber(string.match(call('HGET', notes, other), '^%d+/(%d+)') or own))
  end
  room = count < least
end
local head = call('LINDEX', line, 0)
while room and mustYield(head, attempt, place, channel, waited) do
  local told = call('HMGET', notes, 'head', 'until')
  local hadTurn = told[1] == head and tonumber(told[2]) <= nowMs
  if hadTurn or (not isFair(head) and isOverdue(head)) then
    if isFair(head) then removeHead() else dismissUnfair() end
    head = call('LINDEX', line, 0)
  else
    if told[1] ~= head then
      tell()
      waitMs = ${turnMs}
    else
      waitMs = told[2] - nowMs
    end
    room = false
  end
end
if not room then
  if belongsTo(call('HGET', notes, 'head') or '', attempt) then call('HDEL', notes, 'head') end
  if not joinQueue(place, kind, attempt, channel, holder, waited) then return { -1, 0 } end
  return { 0, heartbeat(place, kind, attempt, channel, math.max(1, waitMs)) }
end
leave(attempt, channel)
local token = nextToken(tonumber(call('HGET', notes, 'last') or '0'))
call('ZADD', key, nowMs + ttl, me)
call('HSET', notes, 'last', fmt('%.0f', token), 'least', math.min(least, own),
  me, fmt('%.0f/%d ', token, own) .. holder)
keep(ttl)
if kind == 's' or (capacity > 0 and call('ZCARD', key) < capacity) then tell() end
return { token, ttl }`)

/** `ARGV`: attempt. Returns 1 if the lease was held. */
export const releaseSharedScript: string = allowOom(`${prelude}
local held = drop(ARGV[1])
if held > 0 then tell() end
return held`)

/** `ARGV`: attempt, time to live. Returns the remaining time to live, or 0 if the lease is lost. */
export const renewSharedScript: string = allowOom(`${prelude}
for _, kind in ipairs({ 'x', 's' }) do
  local me = kind .. ARGV[1]
  if call('ZSCORE', key, me) then
    call('ZADD', key, 'GT', nowMs + ARGV[2], me)
    keep(tonumber(ARGV[2]))
    return call('ZSCORE', key, me) - nowMs
  end
end
return 0`)

/** `ARGV`: attempt, channel. */
export const withdrawSharedScript: string = allowOom(`${prelude}
leave(ARGV[1], ARGV[2])
drop(ARGV[1])
tell()
return 0`)

/** Returns 1 if the lease was held. */
export const evictSharedScript: string = `${prelude}
local holders = call('ZRANGE', key, 0, -1)
if not holders[1] then return 0 end
call('DEL', key)
call('HDEL', notes, unpack(holders))
tell()
return 1`

/** Returns the token, holder and time to live of each holder of an exclusive or shared lease, each with the server's time. */
export const readScript: string = `
local t = redis.call('TIME')
local nowMs = t[1] * 1000 + math.floor(t[2] / 1000)
local value = redis.pcall('GET', KEYS[1])
if type(value) == 'string' then
  if not string.find(value, '^[hH]') then return {} end
  local blank = string.find(value, ' ', 18, true)
  local token = string.match(string.sub(value, 2, 17), '^0*(%d+)$')
  return { { token, string.sub(value, blank + 1), redis.call('PTTL', KEYS[1]), nowMs } }
end
if not value then return {} end
local holders = redis.call('ZRANGEBYSCORE', KEYS[1], '(' .. nowMs, '+inf', 'WITHSCORES')
local answers = {}
for i = 1, #holders, 2 do
  local token, holder = string.match(redis.call('HGET', KEYS[3], holders[i]), '^(%d+)%S* (.*)$')
  answers[#answers + 1] = { token, holder, holders[i + 1] - nowMs, nowMs }
end
table.sort(answers, function(a, b) return tonumber(a[1]) > tonumber(b[1]) end)
return answers`

/** Returns 1 or 0 for each key, for whether its lease is held. */
export const heldScript: string = `
local t = redis.call('TIME')
local nowMs = t[1] * 1000 + math.floor(t[2] / 1000)
local answers = {}
for i, key in ipairs(KEYS) do
  local value = redis.pcall('GET', key)
  if type(value) == 'string' then answers[i] = string.find(value, '^[hH]') and 1 or 0
  elseif value then answers[i] = redis.call('ZCOUNT', key, '(' .. nowMs, '+inf') > 0 and 1 or 0
  else answers[i] = 0 end
end
return answers`

/**
 * Creates an error handler that calls `fallback` if the lease is shared. Redis refuses an exclusive-lock script on such a key
 * before the script changes anything.
 */
export function ifShared<Result>(
  fallback: () => Promise<Result>,
): (error: unknown) => Promise<Result> {
  return (error) => {
    if (error instanceof InvalidArgumentError) return fallback()
    throw error
  }
}
