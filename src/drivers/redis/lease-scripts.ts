/**
 * The Lua scripts for exclusive locks in Redis.
 *
 * A lock is one string that expires with its lease. It holds the mode, a 16-digit token, the attempt id, a space and the
 * holder. The modes are `h` (held), `f` (free) and `R` (reserved for the first waiter). `H` and `F` mean held and free with
 * waiters.
 *
 * The wait queue (`line` in the scripts) is a list. Each entry holds `f` (fair) or `u` (unfair), then `x` (exclusive) or `s`
 * (shared), the attempt id, a space and the waiter's wake-up channel. A sorted set holds each entry's heartbeat deadline. The
 * argument `place` is `f` or `u` for a caller that joins the queue, and empty otherwise.
 *
 * A hash (`arrivals`) holds each entry's arrival time and holder. The head of the queue has priority if it is fair or has waited
 * for over `overtakingMsMax`. Without priority it leaves the queue when it is woken. If it then loses the race, the argument
 * `waited` restores its position. An entry without an arrival has priority at once.
 *
 * The mode is character 1 of a lock's value, the token characters 2 to 17, and the attempt id begins at 18. The Lua
 * text is sent to Redis with its comments, and a script's digest covers them, so the longer explanations stand before
 * each part.
 */
import { overtakingMsMax } from '../../core/ports/lease-store.ts'
import { waiterHeartbeats as beats } from '../shared/polling/waiter-heartbeats.ts'
import { allowOom } from './server/out-of-memory.ts'

/** A released lock is kept for a minute, so that its tokens still grow if the clock is set back by less than that. */
const retainMs = 60_000
/** How long a free lock is reserved for the first waiter. */
export const turnMs = 1_000
/** The most entries in one wait queue. Each process needs one. */
const waitersMax = 1_000

/**
 * The clock, tokens and wait queue of the lease in the variable `key`, for both exclusive and shared leases.
 *
 * - `after` gives the next token.
 * - `wake` tells a waiter to ask again after a delay.
 * - `mustYield` says whether the caller must leave a free lease to the head of the queue. An unfair caller that has
 *   left the queue to ask, and has waited longer than the head, need not.
 * - `stand` joins the queue. An unfair waiter that returns is inserted by its time of arrival.
 * - `pop`, `remove` and `leave` take out the head, one entry, or the entries of an attempt.
 * - `heartbeat` gives a refused waiter a deadline for its next request, and removes those that have missed theirs. Fair
 *   waiters are removed only when the lease is about to become free, since until then they hold nobody up.
 */
export const waitQueueFunctions: string = `
local call, sub, fmt = redis.call, string.sub, string.format
local line, deadlines, arrivals = key .. ':line', key .. ':deadlines', key .. ':arrivals'
local clock = call('TIME')
local nowMs = clock[1] * 1000 + math.floor(clock[2] / 1000)
local function after(last) -- above all tokens of this name, and of any store before this one
  local token = math.floor((clock[1] * 1000000 + clock[2]) * 1.024)
  if last >= token then token = last + 1 end
  return token
end
local function wake(entry, delayMs)
  local blank = string.find(entry, ' ', 1, true)
  redis.pcall('PUBLISH', sub(entry, blank + 1), sub(entry, 3, blank - 1) .. ' ' .. delayMs)
end
local function isOf(entry, attempt) return sub(entry, 3, 3 + #attempt) == attempt .. ' ' end
local function isFair(entry) return sub(entry, 1, 1) == 'f' end
local function arrival(entry) return tonumber(string.match(call('HGET', arrivals, entry) or '0', '^%d+')) end
local function hasPriority(entry) return entry and (isFair(entry) or nowMs - arrival(entry) > ${overtakingMsMax}) end
local function mustYield(head, attempt, place, channel, waited)
  if not head or isOf(head, attempt) or not hasPriority(head) then return false end
  return place ~= 'u' or waited == 0 or arrival(head) <= nowMs - waited
    or call('LPOS', line, 'ux' .. attempt .. ' ' .. channel)
end
local function stand(place, kind, attempt, channel, holder, waited) -- false: the line is full
  if place == '' then return true end
  local entry = place .. kind .. attempt .. ' ' .. channel
  if call('LPOS', line, entry) then return true end
  local length = call('LLEN', line)
  if length >= ${waitersMax} then return false end
  if place == 'u' and waited > 0 then
    local front = { entry }
    while #front <= length and arrival(call('LINDEX', line, 0)) <= nowMs - waited do
      table.insert(front, 2, call('LPOP', line))
    end
    call('LPUSH', line, unpack(front))
  else
    call('RPUSH', line, entry)
  end
  call('HSET', arrivals, entry, fmt('%.0f ', nowMs - waited) .. holder)
  call('PEXPIRE', line, 86400000)
  call('PEXPIRE', arrivals, 86400000)
  return true
end
local function forget(entry)
  call('ZREM', deadlines, entry)
  call('HDEL', arrivals, entry)
end
local function pop() forget(call('LPOP', line)) end
local function remove(entry)
  if call('LREM', line, 1, entry) > 0 then forget(entry) end
end
local function isOverdue(entry) return (tonumber(call('ZSCORE', deadlines, entry)) or nowMs) < nowMs end
-- One waiter seems dead, so more may be. Those that are alive return to their positions, and the dead cost no turn each.
local function dismissUnfair()
  for _, entry in ipairs(call('LRANGE', line, 0, -1)) do
    if not isFair(entry) then
      remove(entry)
      wake(entry, 0)
    end
  end
end
local function leave(attempt, channel)
  for _, place in ipairs({ 'fx', 'ux', 'fs' }) do remove(place .. attempt .. ' ' .. channel) end
end
-- After a refusal: notes the heartbeat, and removes overdue waiters. Gives when to ask again.
local function heartbeat(place, kind, attempt, channel, ms)
  local entry = place .. kind .. attempt .. ' ' .. channel
  local fairCutoff = 0
  if ms <= ${turnMs} then
    local own = tonumber(call('ZSCORE', deadlines, entry))
    if not own then fairCutoff = nowMs - ${beats.newcomerGraceMs} elseif own >= nowMs then fairCutoff = nowMs end
  end
  if place ~= '' then
    ms = math.min(ms, place == 'u' and ${beats.unfairMs} or math.max(${beats.fairMs}, ${beats.perWaiterMs} * call('LLEN', line)))
    call('ZADD', deadlines, nowMs + ms + ${beats.graceMs}, entry)
    call('PEXPIRE', deadlines, 86400000)
  end
  local overdue = call('ZRANGEBYSCORE', deadlines, '-inf', nowMs, 'WITHSCORES')
  for i = 1, #overdue, 2 do
    if sub(overdue[i], 1, 1) == 'u' or tonumber(overdue[i + 1]) < fairCutoff then
      call('LREM', line, 1, overdue[i])
      forget(overdue[i])
    end
  end
  return ms
end`

/**
 * `turn` passes a free lock on. It wakes the first waiter, and asks the second to check a turn later in case the first
 * is dead. The field `reserved` of `arrivals` notes that others wait behind a reservation, so that one which has
 * expired unused can be recognized.
 *
 * `acquire` has three steps. If the lock is held, or reserved for another attempt, the caller joins the queue. If it is
 * free but the head of the queue has priority, the caller joins too, and the head gets its turn. Otherwise the caller
 * gets the lock.
 */
const lockFunctions = `${waitQueueFunctions}
local function free(token) call('SET', key, 'f' .. fmt('%016.0f', token), 'PX', ${retainMs}) end
-- The name is free: whose turn is it? A head with priority gets the name reserved for a while; if it is dead, it has lost
-- its place by then, and the second asks. False: nobody waits.
local function turn(last)
  local two = call('LRANGE', line, 0, 1)
  if not two[1] then return false end
  local isReserved = hasPriority(two[1])
  pop()
  if isReserved then
    if two[2] then
      call('HSET', arrivals, 'reserved', '')
      call('PEXPIRE', arrivals, 86400000)
    end
    local mine = sub(two[1], 3, string.find(two[1], ' ', 1, true))
    call('SET', key, 'R' .. fmt('%016.0f', last) .. mine, 'PX', ${turnMs})
  else
    call('SET', key, 'F' .. fmt('%016.0f', last), 'PX', ${retainMs})
  end
  wake(two[1], 0)
  if two[2] then wake(two[2], ${turnMs}) end
  return true
end
-- Gives the token and how long it lives; or 0 (-1: the line is full) and when to ask again.
local function acquire(attempt, ttl, holder, place, channel, waited)
  local value = call('GET', key) -- nil: never used, long free, ended without a release, or a turn that nobody took
  local last, mode = 0, value and sub(value, 1, 1)
  if value then
    local mine = sub(value, 18, 18 + #attempt) == attempt .. ' '
    last = tonumber(sub(value, 2, 17))
    local held = mode == 'h' or mode == 'H'
    if held and mine then return last, call('PTTL', key) end
    if held or (mode == 'R' and not mine) then
      if not stand(place, 'x', attempt, channel, holder, waited) then return -1, 0 end
      if mode == 'R' and place ~= '' then call('HSET', arrivals, 'reserved', '') end
      if mode == 'h' and place ~= '' then call('SET', key, 'H' .. sub(value, 2), 'KEEPTTL') end
      return 0, heartbeat(place, 'x', attempt, channel, call('PTTL', key))
    end
  end
  local wasReserved = call('HDEL', arrivals, 'reserved') == 1
  local head = call('LINDEX', line, 0)
  if head and mode ~= 'R' and not isOf(head, attempt) then
    if (wasReserved and not value) or isOverdue(head) then
      dismissUnfair()
      head = call('LINDEX', line, 0)
    end
    if mustYield(head, attempt, place, channel, waited) then
      if not stand(place, 'x', attempt, channel, holder, waited) then return -1, 0 end
      local ms = heartbeat(place, 'x', attempt, channel, ${turnMs})
      if turn(after(last)) then return 0, ms end
    end
  end
  local waits = head and true
  if waits then
    leave(attempt, channel)
    waits = call('EXISTS', line) == 1
  end
  local token = after(last)
  call('SET', key, (waits and 'H' or 'h') .. fmt('%016.0f', token) .. attempt .. ' ' .. holder, 'PX', ttl)
  return token, ttl
end`

/**
 * The fast path: it acquires a free lock without waiters, or releases a held one, and yields -1 otherwise. Defining the
 * functions of the wait queue costs microseconds, so only the branch that needs them does it.
 *
 * To acquire, `mine` is "attempt holder" and `ttl` is the time to live. To
 * release, `mine` is the token, the attempt and a space, and `ttl` is 0.
 */
const uncontendedLock = `
-- pcall: a name used as a semaphore must not spoil the others, and an error undoes nothing in Redis
local value, answer = redis.pcall('GET', key), -1
if type(value) == 'table' then
  answer = -1
elseif ttl == '0' then
  if value and sub(value, 1, #mine + 1) == 'h' .. mine then
    call('SET', key, 'f' .. sub(mine, 1, 16), 'PX', '${retainMs}')
    answer = 1
  elseif value and sub(value, 1, #mine + 1) == 'H' .. mine then ${lockFunctions}
    local last = tonumber(sub(mine, 1, 16))
    if not turn(last) then free(last) end
    answer = 1
  end
elseif (value and sub(value, 1, 1) == 'f') or (not value and call('EXISTS', key .. ':line') == 0) then
  if not floor then
    local t = call('TIME')
    floor = math.floor((t[1] * 1000000 + t[2]) * 1.024)
  end
  answer = value and sub(value, 2, 17) + 1 or 0
  if answer < floor then answer = floor end
  call('SET', key, 'h' .. string.format('%016.0f', answer) .. mine, 'PX', ttl)
end`

/** `ARGV`: `mine` and `ttl`. */
export const fastLockScript: string = allowOom(`
local call, sub = redis.call, string.sub
local key, mine, ttl, floor = KEYS[1], ARGV[1], ARGV[2], nil ${uncontendedLock}
return answer`)

/** Handles many locks in one call. `ARGV`: `mine` and `ttl` of each. */
export const fastLockBatchScript: string = allowOom(`
local call, sub = redis.call, string.sub
local answers, floor = {}, nil
for i = 1, #KEYS do
  local key, mine, ttl = KEYS[i], ARGV[2 * i - 1], ARGV[2 * i] ${uncontendedLock}
  answers[i] = answer
end
return answers`)

/**
 * Hands a held lock to an unfair waiter of the same process. `ARGV`: the token, attempt and a space as one string; the next
 * "attempt holder"; time to live. Returns the new token, -1 if the lock was released to a waiter with priority, or 0 if
 * `releaseLockScript` must decide.
 */
export const handOverLockScript: string = allowOom(`
local sub, key, mine = string.sub, KEYS[1], ARGV[1]
local value = redis.pcall('GET', key)
if type(value) ~= 'string' or sub(value, 2, #mine + 1) ~= mine then return 0 end
local mode = sub(value, 1, 1)
if mode == 'H' then ${lockFunctions}
  local head = call('LINDEX', line, 0)
  if hasPriority(head) and turn(tonumber(sub(mine, 1, 16))) then return -1 end
  if not head then mode = 'h' end
elseif mode ~= 'h' then
  return 0
end
local t = redis.call('TIME')
local token = math.max(sub(mine, 1, 16) + 1, math.floor((t[1] * 1000000 + t[2]) * 1.024))
redis.call('SET', key, mode .. string.format('%016.0f', token) .. ARGV[2], 'PX', ARGV[3])
return token`)

const prelude = `local key = KEYS[1] ${lockFunctions}`

/** `ARGV`: attempt, time to live, holder, place, channel, time waited. */
export const acquireLockScript: string = allowOom(`${prelude}
local token, ms = acquire(ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[4], ARGV[5], tonumber(ARGV[6]))
return { token, ms }`)

/**
 * `ARGV`: attempt and 16-digit token; then the successor's attempt (empty if there is none), time to live, holder, place,
 * channel and time waited. Returns whether the lock was held (1 or 0), and the result of the successor's acquire.
 */
export const releaseLockScript: string = allowOom(`${prelude}
local attempt, token, following, ttl, holder, place = unpack(ARGV)
local value = call('GET', key)
local held = value and sub(value, 2, 18 + #attempt) == token .. attempt .. ' '
local mode = held and sub(value, 1, 1)
if mode == 'R' then held, mode = false, false end
if following ~= '' and mode == 'h' then
  local fresh = after(tonumber(token))
  call('SET', key, mode .. fmt('%016.0f', fresh) .. following .. ' ' .. holder, 'PX', ttl)
  return { 1, fresh, tonumber(ttl) }
end
if held and not (mode == 'H' and turn(tonumber(token))) then free(tonumber(token)) end
if following == '' then return { held and 1 or 0, 0, 0 } end
local got, ms = acquire(following, tonumber(ttl), holder, place, ARGV[7], tonumber(ARGV[8]))
return { held and 1 or 0, got, ms }`)

/** `ARGV`: attempt, 16-digit token, time to live. Returns the remaining time to live, or 0 if the lease is lost. */
export const renewLockScript: string = `
local value = redis.call('GET', KEYS[1])
local mine = ARGV[2] .. ARGV[1] .. ' '
if not value or string.sub(value, 2, #mine + 1) ~= mine then return 0 end
if not string.find(value, '^[hH]') then return 0 end
redis.call('PEXPIRE', KEYS[1], ARGV[3], 'GT')
return redis.call('PTTL', KEYS[1])`

/** `ARGV`: attempt, channel. */
export const withdrawLockScript: string = allowOom(`${prelude}
leave(ARGV[1], ARGV[2])
local value = call('GET', key)
if value and (sub(value, 1, 1) == 'F' or sub(value, 18, 18 + #ARGV[1]) == ARGV[1] .. ' ') then
  local last = tonumber(sub(value, 2, 17))
  if not turn(last) then free(last) end
end
return 0`)

/** Returns 1 if the lock was held. */
export const evictLockScript: string = allowOom(`${prelude}
local value = call('GET', key)
if not value or not string.find(value, '^[hH]') then return 0 end
local last = tonumber(sub(value, 2, 17))
if not turn(last) then free(last) end
return 1`)

/** Returns the time waited and the holder of each entry in the wait queue, or an empty list where they were not recorded. */
export const waitersScript: string = `local key = KEYS[1] ${waitQueueFunctions}
local waiters = {}
for _, entry in ipairs(call('LRANGE', line, 0, -1)) do
  if not isOverdue(entry) then
    local since, holder = string.match(call('HGET', arrivals, entry) or '', '^(%d+) (.*)$')
    waiters[#waiters + 1] = since and { math.max(0, nowMs - since), holder } or {}
  end
end
return waiters`
