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
 */
import { waiterHeartbeats as beats } from '../shared/polling/waiter-heartbeats.ts'
import { allowOom } from './server/out-of-memory.ts'

/** A released lock is kept for a minute, so that its tokens still grow if the clock is set back by less than that. */
const retainMs = 60_000
/** How long a free lock is reserved for the first waiter. */
export const turnMs = 1_000
/** The most entries in one wait queue. Each process needs one. */
export const waitersMax = 1_000

/**
 * The fast path for a lock without waiters. A long script costs microseconds before it does anything, so this code handles
 * only the common case and yields -1 otherwise. To acquire, `mine` is "attempt holder" and `ttl` is the time to live. To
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
 * Hands a held lock to an unfair waiter, which may skip the wait queue. `ARGV`: the token, attempt and a space as one string;
 * the next "attempt holder"; time to live. Returns the new token, negated if there are other waiters, or 0 if
 * `releaseLockScript` must decide.
 */
export const handOverLockScript: string = allowOom(`
local sub, mine = string.sub, ARGV[1]
local value = redis.pcall('GET', KEYS[1])
if type(value) ~= 'string' or sub(value, 2, #mine + 1) ~= mine then return 0 end
local mode = sub(value, 1, 1)
if mode ~= 'h' and mode ~= 'H' then return 0 end
local t = redis.call('TIME')
local token = math.max(sub(mine, 1, 16) + 1, math.floor((t[1] * 1000000 + t[2]) * 1.024))
redis.call('SET', KEYS[1], mode .. string.format('%016.0f', token) .. ARGV[2], 'PX', ARGV[3])
return mode == 'h' and token or -token`)

/**
 * The clock, tokens and wait queue, for both exclusive and shared leases. `KEYS`: the lease, its wait queue, its metadata
 * hash, and its waiters' deadlines.
 */
export const waitQueueFunctions: string = `
local call, sub, fmt = redis.call, string.sub, string.format
local key, line, deadlines = KEYS[1], KEYS[2], KEYS[4]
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
local function stand(place, kind, attempt, channel) -- false: the line is full
  if place == '' then return true end
  local entry = place .. kind .. attempt .. ' ' .. channel
  if call('LPOS', line, entry) then return true end
  if call('LLEN', line) >= ${waitersMax} then return false end
  call('RPUSH', line, entry)
  call('PEXPIRE', line, 86400000)
  return true
end
local function pop() call('ZREM', deadlines, call('LPOP', line)) end
local function remove(entry)
  if call('LREM', line, 1, entry) > 0 then call('ZREM', deadlines, entry) end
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
      call('ZREM', deadlines, overdue[i])
    end
  end
  return ms
end`

const lockFunctions = `${waitQueueFunctions}
local function free(token) call('SET', key, 'f' .. fmt('%016.0f', token), 'PX', ${retainMs}) end
-- The name is free: whose turn is it? A fair head gets the name reserved for a while; if it is dead, it has lost its
-- place by then, and the second asks. False: nobody waits.
local function turn(last)
  local two = call('LRANGE', line, 0, 1)
  if not two[1] then return false end
  pop()
  if sub(two[1], 1, 1) == 'f' then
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
local function acquire(attempt, ttl, holder, place, channel)
  local value = call('GET', key)
  local last, waits = 0, false
  if value then
    local mode = sub(value, 1, 1)
    local mine = sub(value, 18, 18 + #attempt) == attempt .. ' '
    last = tonumber(sub(value, 2, 17))
    local held = mode == 'h' or mode == 'H'
    if held and mine then return last, call('PTTL', key) end
    if held or (mode == 'R' and not mine) then
      if not stand(place, 'x', attempt, channel) then return -1, 0 end
      if mode == 'h' and place ~= '' then call('SET', key, 'H' .. sub(value, 2), 'KEEPTTL') end
      return 0, heartbeat(place, 'x', attempt, channel, call('PTTL', key))
    end
    waits = mode ~= 'f' and call('EXISTS', line) == 1
  else -- never used, long free, ended without a release, or a turn that nobody took
    local head = call('LINDEX', line, 0)
    if head and not isOf(head, attempt) and sub(head, 1, 1) == 'f' then
      if not stand(place, 'x', attempt, channel) then return -1, 0 end
      local ms = heartbeat(place, 'x', attempt, channel, ${turnMs})
      if turn(after(0)) then return 0, ms end
    end
    waits = head and true
  end
  if waits then
    leave(attempt, channel)
    waits = call('EXISTS', line) == 1
  end
  local token = after(last)
  call('SET', key, (waits and 'H' or 'h') .. fmt('%016.0f', token) .. attempt .. ' ' .. holder, 'PX', ttl)
  return token, ttl
end`

/** `ARGV`: attempt, time to live, holder, place, channel. */
export const acquireLockScript: string = allowOom(`${lockFunctions}
local token, ms = acquire(ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[4], ARGV[5])
return { token, ms }`)

/**
 * `ARGV`: attempt and 16-digit token; then the successor's attempt (empty if there is none), time to live, holder, place and
 * channel. Returns whether the lock was held (1 or 0), and the result of the successor's acquire.
 */
export const releaseLockScript: string = allowOom(`${lockFunctions}
local attempt, token, following, ttl, holder, place = unpack(ARGV)
local value = call('GET', key)
local held = value and sub(value, 2, 18 + #attempt) == token .. attempt .. ' '
local mode = held and sub(value, 1, 1)
if mode == 'R' then held, mode = false, false end
if following ~= '' and (mode == 'h' or (mode == 'H' and place == 'u')) then
  local fresh = after(tonumber(token))
  call('SET', key, mode .. fmt('%016.0f', fresh) .. following .. ' ' .. holder, 'PX', ttl)
  return { 1, fresh, tonumber(ttl) }
end
if held and not (mode == 'H' and turn(tonumber(token))) then free(tonumber(token)) end
if following == '' then return { held and 1 or 0, 0, 0 } end
local got, ms = acquire(following, tonumber(ttl), holder, place, ARGV[7])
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
export const withdrawLockScript: string = allowOom(`${lockFunctions}
leave(ARGV[1], ARGV[2])
local value = call('GET', key)
if value and sub(value, 18, 18 + #ARGV[1]) == ARGV[1] .. ' ' then
  local last = tonumber(sub(value, 2, 17))
  if not turn(last) then free(last) end
end
return 0`)

/** Returns 1 if the lock was held. */
export const evictLockScript: string = allowOom(`${lockFunctions}
local value = call('GET', key)
if not value or not string.find(value, '^[hH]') then return 0 end
local last = tonumber(sub(value, 2, 17))
if not turn(last) then free(last) end
return 1`)
