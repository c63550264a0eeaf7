/**
 * The scripts of a consumer of a queue in Redis. `scripts.ts` describes the keys, and `consumer.ts` is the caller.
 *
 * A consumer's deliveries are numbered. The hash `MINE` has the token of each unsettled one, and in `last` the latest number. The
 * consumer sends the latest number that it has received, so the server can tell that a reply was lost, and repeat it.
 */
import { largeMessages } from '../../shared/pull-consumer/large-messages.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { prelude } from './scripts.ts'

/** The lease of a consumer with nothing in flight. It can be long, because no message waits for it to expire. */
const idleLeaseMs = 3_600_000

/**
 * Settles deliveries, renews the consumer's lease, and fetches the next messages. It is safe to repeat.
 *
 * ARGV: consumer, ttlMs, how many to fetch, the number of the last delivery received, deliveries in flight, the count of plain
 * acknowledgements and their numbers; then for each other settlement its number, outcome, delayMs, counts, reason and parks.
 *
 * @returns The messages, their attempts, the delay until the next poll or -1, and an expired consumer to requeue, if
 * any. It returns `gone` if the consumer must continue under a new id.
 */
export const exchangeScript: string = allowOom(`${prelude}
local consumer, ttlMs, takeMax = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])
local lastReceived, inFlight, doneCount = tonumber(ARGV[4]), tonumber(ARGV[5]), tonumber(ARGV[6])
local lastSent = tonumber(call('HGET', MINE, 'last') or lastReceived)

-- 1. Check that server and consumer agree. They do not if the lease has expired and its messages were requeued, or if the server
-- has lost its last writes: then it has forgotten deliveries, or holds some that were settled.
if inFlight > 0 and not call('ZSCORE', CONSUMERS, consumer) then return 'gone' end
if lastSent < lastReceived then return 'gone' end
local unsettledCount = call('HLEN', MINE) - 1 - (lastSent - lastReceived)
if unsettledCount > inFlight then return 'gone' end

-- 2. Apply the settlements. One whose number is missing from MINE was applied before.
if doneCount > 0 then
  local numbers = { unpack(ARGV, 7, 6 + doneCount) }
  local tokens = {}
  for _, token in ipairs(call('HMGET', MINE, unpack(numbers))) do
    if token then tokens[#tokens + 1] = token end
  end
  if #tokens > 0 then
    call('HDEL', MINE, unpack(numbers))
    call('HDEL', MESSAGES, unpack(tokens))
    call('HDEL', MARKS, unpack(tokens))
  end
end
local retries = {}
for i = 7 + doneCount, #ARGV, 6 do
  local number, outcome, delayMs, counts, reason, parks = unpack(ARGV, i, i + 5)
  local token = call('HGET', MINE, number)
  if token then
    call('HDEL', MINE, number)
    local id, key = idAndKey(call('HGET', MESSAGES, token))
    local attempts = attemptsOf(call('HGET', MARKS, token))
    if outcome == 'retry' then
      -- Its key stays open, so later messages do not overtake it.
      retries[#retries + 1] = { token, attempts + tonumber(counts), tonumber(delayMs) }
    else
      if outcome == 'dead' then
        call('HSET', MARKS, token, (attempts + 1) .. ':' .. now)
        deadLetter(token, id, key, reason)
      else
        call('HDEL', MESSAGES, token)
        call('HDEL', MARKS, token)
      end
      if key ~= '' then
        if parks == '1' then parkKey(key, reason) else releaseKey(key) end
      end
    end
  end
end
-- Each goes to the front, so the reverse order keeps theirs.
for i = #retries, 1, -1 do putBack(unpack(retries[i])) end

-- 3. Make the delayed messages that are due ready.
local due = call('ZRANGEBYSCORE', DELAYED, '-inf', now, 'LIMIT', 0, 1000)
for _, token in ipairs(due) do call('RPUSH', listOf(token), token) end
if #due > 0 then call('ZREM', DELAYED, unpack(due)) end

-- 4. Repeat the deliveries of a lost reply. Otherwise take messages, urgent ones first, unless the queue is paused.
local tokens, entries, attempts = {}, {}, {}
local wasReplyLost = lastSent > lastReceived
if wasReplyLost then
  for number = lastReceived + 1, lastSent do tokens[#tokens + 1] = call('HGET', MINE, number) or nil end
  if #tokens > 0 then entries = call('HMGET', MESSAGES, unpack(tokens)) end
elseif takeMax > 0 and not call('HGET', ORDER, '') then
  -- The size of a message is unknown until it is read, so they are taken in small pages.
  local count, bytes, list = 0, 0, URGENT
  while list and count < takeMax do
    local wanted = math.min(takeMax - count, ${largeMessages.countMax})
    local page = call('LPOP', list, wanted) or {}
    if page[1] then
      for i, entry in ipairs(call('HMGET', MESSAGES, unpack(page))) do
        count = count + 1
        bytes = bytes + #entry
        tokens[count] = page[i]
        entries[count] = entry
      end
    end
    -- READY follows an exhausted URGENT, and nothing follows READY.
    if #page < wanted then list = list == URGENT and READY end
    -- A large reply ends the take. It then counts as full, so step 7 wakes a consumer for the rest.
    if bytes >= ${largeMessages.countMax * largeMessages.bytesMin} then takeMax = count end
  end
end
if #tokens > 0 then
  for i, mark in ipairs(call('HMGET', MARKS, unpack(tokens))) do attempts[i] = attemptsOf(mark) + 1 end
end

-- 5. Record the new deliveries in MINE, and remove them from IDS, since they no longer wait.
if not wasReplyLost then
  local fields = { 'last', lastReceived + #tokens }
  local ids = {}
  for i, token in ipairs(tokens) do
    fields[#fields + 1] = string.format('%d', lastReceived + i) -- Redis would print it as a float, slowly
    fields[#fields + 1] = token
    ids[i] = idAndKey(entries[i])
  end
  setAll(MINE, inFlight - doneCount, fields)
  if #ids > 0 then
    -- Most ids have no other waiting message, and those are removed in one command.
    local emptiedIds = {}
    for i, waiting in ipairs(call('HMGET', IDS, unpack(ids))) do
      if waiting == tokens[i] then emptiedIds[#emptiedIds + 1] = ids[i] else unindex(ids[i], tokens[i]) end
    end
    if #emptiedIds > 0 then call('HDEL', IDS, unpack(emptiedIds)) end
  end
end

-- 6. Renew the lease, and look for a consumer whose lease has expired.
local hasDeliveries = call('HLEN', MINE) > 1
call('ZADD', CONSUMERS, now + (hasDeliveries and ttlMs or ${idleLeaseMs}), consumer)
local firstLease = call('ZRANGE', CONSUMERS, 0, 0, 'WITHSCORES')
local firstExpiry = tonumber(firstLease[2])
local expiredConsumer = firstExpiry <= now and firstLease[1] or ''

-- 7. Arrange the next poll.
local pollInMs = -1
if #tokens < takeMax then
  -- This consumer is idle. One idle consumer must poll when the next message falls due or the next lease expires, and ALARM
  -- says when one will. This one takes that over unless the alarm is early enough and still to come.
  local nextEvent = firstExpiry
  local firstDelayed = call('ZRANGE', DELAYED, 0, 0, 'WITHSCORES')
  if #firstDelayed > 0 then nextEvent = math.min(nextEvent, tonumber(firstDelayed[2])) end
  local alarm = tonumber(call('GET', ALARM) or '')
  if not alarm or alarm > nextEvent or alarm <= now then
    pollInMs = math.max(0, nextEvent - now)
    call('SET', ALARM, nextEvent, 'PX', pollInMs + 500)
  end
elseif call('LLEN', READY) + call('LLEN', URGENT) > 0 then
  -- This consumer is full and messages remain. It may have used up the only wake-up.
  wake()
end
return { entries, attempts, pollInMs, expiredConsumer }`)

/**
 * Requeues a consumer's in-flight messages at the front. ARGV: consumer, and `1` if it is leaving rather than expired.
 * @returns their number.
 */
export const requeueScript: string = allowOom(`${prelude}
local consumer, leaves = ARGV[1], ARGV[2] == '1'
-- The consumer may have renewed its lease since the caller saw it expire, or another caller was faster.
local expiry = call('ZSCORE', CONSUMERS, consumer)
local isExpired = expiry and tonumber(expiry) <= now
if not leaves and not isExpired then return 0 end

local fields = call('HGETALL', MINE)
local numbers, tokenByNumber = {}, {}
for i = 1, #fields, 2 do
  if fields[i] ~= 'last' then
    local number = tonumber(fields[i])
    numbers[#numbers + 1] = number
    tokenByNumber[number] = fields[i + 1]
  end
end

-- Each goes to the front, so the latest goes first. An expiry counts as an attempt, since the message may have caused a crash.
table.sort(numbers, function(a, b) return a > b end)
for _, number in ipairs(numbers) do
  local token = tokenByNumber[number]
  putBack(token, attemptsOf(call('HGET', MARKS, token)) + (leaves and 0 or 1), 0)
end
call('DEL', MINE)
call('ZREM', CONSUMERS, consumer)

-- A consumer that leaves may be the one that set the alarm, so another is woken to set it again.
if leaves then call('DEL', ALARM) end
if leaves or #numbers > 0 then wake() end
-- A second wake-up, because the server may not yet know that the leaver's blocked connection is closed, and give it the first.
if leaves and call('LLEN', WAKE) == 1 then call('RPUSH', WAKE, 1) end
return #numbers`)
