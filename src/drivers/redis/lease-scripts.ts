/**
 * The Lua scripts for exclusive locks in Redis.
 *
 * A lock is one string that expires with its lease. Character 1 is the mode, 2 to 17 are the token, and from 18 follow the
 * attempt id, a space and the holder.
 *
 * | mode | meaning | expires after |
 * | --- | --- | --- |
 * | `h`, `H` | held; `H` if there may be waiters, so that a release must look at the queue | the lease's time to live |
 * | `f`, `F` | free, with the last token; `F` if there may be waiters | `retainMs` |
 * | `R` | free, but reserved for the attempt that it names | `turnMs` |
 *
 * The wait queue has three keys:
 * - `:line`, a list. An entry is `f` (fair) or `u` (unfair), then `x` (exclusive) or `s` (shared), the attempt id, a space and
 *   the waiter's wake-up channel.
 * - `:deadlines`, a sorted set with the time by which each entry must ask again, or be taken for dead.
 * - `:arrivals`, a hash with each entry's arrival time and holder. Its field `reserved` says that others wait behind a
 *   reservation, so that one which has expired unused can be recognized.
 *
 * The head of the queue has priority if it is fair or has waited for over `overtakingMsMax`, and the lock is then reserved for
 * it. A head without priority only leaves the queue and is woken. If it then loses the race, it returns to its position.
 *
 * The scripts share these arguments: `place` is `f` or `u` for a caller that joins the queue if it is refused, and otherwise
 * empty. `waited` is how long the caller has waited so far, in milliseconds.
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
/** The keys of a wait queue expire a day after their last addition, in case all waiters die. */
const queueTtlMs = 86_400_000

/** The clock, tokens and wait queue of the lease in the variable `key`, for both exclusive and shared leases. */
export const waitQueueFunctions: string = `
local call, sub, fmt = redis.call, string.sub, string.format
local line, deadlines, arrivals = key .. ':line', key .. ':deadlines', key .. ':arrivals'
local clock = call('TIME')
local nowMs = clock[1] * 1000 + math.floor(clock[2] / 1000)

-- Tokens follow the server's clock, so they still grow after the lock's key has expired or the data was lost.
local function nextToken(last)
  local token = math.floor((clock[1] * 1000000 + clock[2]) * 1.024)
  if last >= token then token = last + 1 end
  return token
end

-- Tells a waiter to ask again after a delay. Waiters also poll, so a failed PUBLISH is ignored.
local function wake(entry, delayMs)
  local blank = string.find(entry, ' ', 1, true)
  redis.pcall('PUBLISH', sub(entry, blank + 1), sub(entry, 3, blank - 1) .. ' ' .. delayMs)
end

local function belongsTo(entry, attempt) return sub(entry, 3, 3 + #attempt) == attempt .. ' ' end
local function isFair(entry) return sub(entry, 1, 1) == 'f' end
-- An entry without an arrival counts as very old, and so has priority at once.
local function arrival(entry) return tonumber(string.match(call('HGET', arrivals, entry) or '0', '^%d+')) end
local function hasPriority(entry) return entry and (isFair(entry) or nowMs - arrival(entry) > ${overtakingMsMax}) end

-- Whether the caller must leave a free lease to the head of the queue.
local function mustYield(head, attempt, place, channel, waited)
  if not head or belongsTo(head, attempt) or not hasPriority(head) then return false end
  -- The exception is an unfair waiter that arrived before the head, and is out of the queue only because it was woken.
  local arrivedFirst = place == 'u' and waited ~= 0 and arrival(head) > nowMs - waited
  if not arrivedFirst then return true end
  return call('LPOS', line, 'ux' .. attempt .. ' ' .. channel)
end

-- Adds the caller to the queue, if it wants to wait and is not there yet. Returns false if the queue is full.
local function joinQueue(place, kind, attempt, channel, holder, waited)
  if place == '' then return true end
  local entry = place .. kind .. attempt .. ' ' .. channel
  if call('LPOS', line, entry) then return true end
  local length = call('LLEN', line)
  if length >= ${waitersMax} then return false end
  if place == 'u' and waited > 0 then
    -- A returning waiter goes behind those that arrived before it. They are popped, and pushed back after it in reverse.
    local front = { entry }
    while #front <= length and arrival(call('LINDEX', line, 0)) <= nowMs - waited do
      table.insert(front, 2, call('LPOP', line))
    end
    call('LPUSH', line, unpack(front))
  else
    call('RPUSH', line, entry)
  end
  call('HSET', arrivals, entry, fmt('%.0f ', nowMs - waited) .. holder)
  call('PEXPIRE', line, ${queueTtlMs})
  call('PEXPIRE', arrivals, ${queueTtlMs})
  return true
end

local function forget(entry)
  call('ZREM', deadlines, entry)
  call('HDEL', arrivals, entry)
end
local function removeHead() forget(call('LPOP', line)) end
local function remove(entry)
  if call('LREM', line, 1, entry) > 0 then forget(entry) end
end
local function isOverdue(entry) return (tonumber(call('ZSCORE', deadlines, entry)) or nowMs) < nowMs end

-- Removes and wakes all unfair waiters. One waiter seems dead, so more may be. The live ones return to their positions, and
-- the dead ones do not cost a turn each.
local function dismissUnfair()
  for _, entry in ipairs(call('LRANGE', line, 0, -1)) do
    if not isFair(entry) then
      remove(entry)
      wake(entry, 0)
    end
  end
end

-- Removes the entries of an attempt, of whichever kind.
local function leave(attempt, channel)
  for _, place in ipairs({ 'fx', 'ux', 'fs' }) do remove(place .. attempt .. ' ' .. channel) end
end

-- Gives a refused waiter a deadline for its next request, and removes the waiters that have missed theirs. The lease may
-- become free in ms. Returns when to ask again. waiter-heartbeats.ts has the rules.
local function heartbeat(place, kind, attempt, channel, ms)
  local entry = place .. kind .. attempt .. ' ' .. channel

  -- Fair waiters with a deadline before this are removed. They hold nobody up until the lease is about to become free. If the
  -- caller is overdue itself, the server may have stalled, and it removes none of them.
  local fairCutoff = 0
  if ms <= ${turnMs} then
    local ownDeadline = tonumber(call('ZSCORE', deadlines, entry))
    if not ownDeadline then
      fairCutoff = nowMs - ${beats.newcomerGraceMs}
    elseif ownDeadline >= nowMs then
      fairCutoff = nowMs
    end
  end

  if place ~= '' then
    ms = math.min(ms, place == 'u' and ${beats.unfairMs} or math.max(${beats.fairMs}, ${beats.perWaiterMs} * call('LLEN', line)))
    call('ZADD', deadlines, nowMs + ms + ${beats.graceMs}, entry)
    call('PEXPIRE', deadlines, ${queueTtlMs})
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

/** Adds the functions for exclusive locks. */
const lockFunctions = `${waitQueueFunctions}
local function free(token) call('SET', key, 'f' .. fmt('%016.0f', token), 'PX', ${retainMs}) end

-- Passes a free lock on to the head of the queue. Returns false if nobody waits.
local function passTurn(lastToken)
  local front = call('LRANGE', line, 0, 1)
  local head, second = front[1], front[2]
  if not head then return false end
  local isReserved = hasPriority(head)
  removeHead()
  if isReserved then
    if second then
      call('HSET', arrivals, 'reserved', '')
      call('PEXPIRE', arrivals, ${queueTtlMs})
    end
    local attemptAndSpace = sub(head, 3, string.find(head, ' ', 1, true))
    call('SET', key, 'R' .. fmt('%016.0f', lastToken) .. attemptAndSpace, 'PX', ${turnMs})
  else
    call('SET', key, 'F' .. fmt('%016.0f', lastToken), 'PX', ${retainMs})
  end
  wake(head, 0)
  -- If the head is dead, its reservation has expired when the second waiter asks.
  if second then wake(second, ${turnMs}) end
  return true
end

-- Returns the token and its time to live; or 0 and when to ask again; or -1 if the queue is full.
local function acquire(attempt, ttl, holder, place, channel, waited)
  -- There is no value if the lock was never used or is long free, or if a lease or a reservation has expired.
  local value = call('GET', key)
  local last, mode = 0, value and sub(value, 1, 1)

  -- 1. If the lock is held by another attempt or reserved for one, the caller waits.
  if value then
    local mine = sub(value, 18, 18 + #attempt) == attempt .. ' '
    last = tonumber(sub(value, 2, 17))
    local held = mode == 'h' or mode == 'H'
    -- The caller repeats a request whose reply was lost.
    if held and mine then return last, call('PTTL', key) end
    if held or (mode == 'R' and not mine) then
      if not joinQueue(place, 'x', attempt, channel, holder, waited) then return -1, 0 end
      if mode == 'R' and place ~= '' then call('HSET', arrivals, 'reserved', '') end
      -- The capital letter makes the holder's release wake a waiter.
      if mode == 'h' and place ~= '' then call('SET', key, 'H' .. sub(value, 2), 'KEEPTTL') end
      return 0, heartbeat(place, 'x', attempt, channel, call('PTTL', key))
    end
  end

  -- 2. The lock is free. Unless it is reserved for the caller, a head with priority gets its turn, and the caller waits.
  local wasReserved = call('HDEL', arrivals, 'reserved') == 1
  local head = call('LINDEX', line, 0)
  if head and mode ~= 'R' and not belongsTo(head, attempt) then
    local turnWasMissed = wasReserved and not value
    if turnWasMissed or isOverdue(head) then
      dismissUnfair()
      head = call('LINDEX', line, 0)
    end
    if mustYield(head, attempt, place, channel, waited) then
      if not joinQueue(place, 'x', attempt, channel, holder, waited) then return -1, 0 end
      local ms = heartbeat(place, 'x', attempt, channel, ${turnMs})
      -- The heartbeat may have removed every waiter as overdue. Then the caller goes on.
      if passTurn(nextToken(last)) then return 0, ms end
    end
  end

  -- 3. The caller gets the lock.
  local hasWaiters = head and true
  if hasWaiters then
    leave(attempt, channel)
    hasWaiters = call('EXISTS', line) == 1
  end
  local token = nextToken(last)
  call('SET', key, (hasWaiters and 'H' or 'h') .. fmt('%016.0f', token) .. attempt .. ' ' .. holder, 'PX', ttl)
  return token, ttl
end`

/**
 * The fast path, which acquires a free lock without waiters, or releases a held one. It reads and sets these variables:
 * - `mine` and `ttl`: to acquire, "attempt holder" and the time to live. To release, the token, attempt and a space, and 0.
 * - `clockToken`: the token that the clock gives. It is computed when it is first needed, once for a whole batch.
 * - `answer`: the new token, 1 for a release, or -1 if a full script must decide.
 *
 * Defining the functions of the wait queue costs microseconds, so only the branch that needs them does it.
 */
const uncontendedLock = `
-- GET fails on the key of a semaphore. That must not fail the batch, since Redis would not undo its earlier writes.
local value, answer = redis.pcall('GET', key), -1
if type(value) == 'table' then
  answer = -1
elseif ttl == '0' then
  -- A release, first without waiters and then with them.
  if value and sub(value, 1, #mine + 1) == 'h' .. mine then
    call('SET', key, 'f' .. sub(mine, 1, 16), 'PX', '${retainMs}')
    answer = 1
  elseif value and sub(value, 1, #mine + 1) == 'H' .. mine then ${lockFunctions}
    local last = tonumber(sub(mine, 1, 16))
    if not passTurn(last) then free(last) end
    answer = 1
  end
elseif (value and sub(value, 1, 1) == 'f') or (not value and call('EXISTS', key .. ':line') == 0) then
  -- An acquire of a free lock for which nobody waits. The token is computed as in nextToken.
  if not clockToken then
    local t = call('TIME')
    clockToken = math.floor((t[1] * 1000000 + t[2]) * 1.024)
  end
  answer = value and sub(value, 2, 17) + 1 or 0
  if answer < clockToken then answer = clockToken end
  call('SET', key, 'h' .. string.format('%016.0f', answer) .. mine, 'PX', ttl)
end`

/** `ARGV`: `mine` and `ttl`. */
export const fastLockScript: string = allowOom(`
local call, sub = redis.call, string.sub
local key, mine, ttl, clockToken = KEYS[1], ARGV[1], ARGV[2], nil ${uncontendedLock}
return answer`)

/** Handles many locks in one call. `ARGV`: `mine` and `ttl` of each. */
export const fastLockBatchScript: string = allowOom(`
local call, sub = redis.call, string.sub
local answers, clockToken = {}, nil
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
  -- A waiter of another process with priority goes first, so that one process cannot keep the lock for ever.
  if hasPriority(head) and passTurn(tonumber(sub(mine, 1, 16))) then return -1 end
  if not head then mode = 'h' end
elseif mode ~= 'h' then
  return 0
end

-- The token is computed as in nextToken, which only the branch above defines.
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
local attempt, token, successor, ttl, holder, place = unpack(ARGV)
local value = call('GET', key)
local held = value and sub(value, 2, 18 + #attempt) == token .. attempt .. ' '
local mode = held and sub(value, 1, 1)
-- A reservation also names an attempt, but that does not hold the lock.
if mode == 'R' then held, mode = false, false end

-- Nobody waits, so the successor gets the lock in one write.
if successor ~= '' and mode == 'h' then
  local fresh = nextToken(tonumber(token))
  call('SET', key, mode .. fmt('%016.0f', fresh) .. successor .. ' ' .. holder, 'PX', ttl)
  return { 1, fresh, tonumber(ttl) }
end

if held then
  local wasPassedOn = mode == 'H' and passTurn(tonumber(token))
  if not wasPassedOn then free(tonumber(token)) end
end
if successor == '' then return { held and 1 or 0, 0, 0 } end
local successorToken, ms = acquire(successor, tonumber(ttl), holder, place, ARGV[7], tonumber(ARGV[8]))
return { held and 1 or 0, successorToken, ms }`)

/** `ARGV`: attempt, 16-digit token, time to live. Returns the remaining time to live, or 0 if the lease is lost. */
export const renewLockScript: string = `
local value = redis.call('GET', KEYS[1])
local mine = ARGV[2] .. ARGV[1] .. ' '
if not value or string.sub(value, 2, #mine + 1) ~= mine then return 0 end
if not string.find(value, '^[hH]') then return 0 end
-- GT keeps a short renewal that arrives late from undoing a longer one.
redis.call('PEXPIRE', KEYS[1], ARGV[3], 'GT')
return redis.call('PTTL', KEYS[1])`

/** Ends an attempt that has stopped waiting. `ARGV`: attempt, channel. */
export const withdrawLockScript: string = allowOom(`${prelude}
leave(ARGV[1], ARGV[2])
local value = call('GET', key)
-- The attempt may have been woken (F), or have a reservation or even the lock. The others must not wait for it.
if value and (sub(value, 1, 1) == 'F' or sub(value, 18, 18 + #ARGV[1]) == ARGV[1] .. ' ') then
  local last = tonumber(sub(value, 2, 17))
  if not passTurn(last) then free(last) end
end
return 0`)

/** Takes the lock from its holder. Returns 1 if it was held. */
export const evictLockScript: string = allowOom(`${prelude}
local value = call('GET', key)
if not value or not string.find(value, '^[hH]') then return 0 end
local last = tonumber(sub(value, 2, 17))
if not passTurn(last) then free(last) end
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
