/**
 * The Lua scripts for queues in Redis. Each is atomic, and all keys of a queue share a slot.
 *
 * A message is stored once, in the hash `messages`, as `id NUL key NUL head NUL body`. All other keys refer to it by its
 * token: a counter in 12 hex digits, `u` (urgent) or `n` (normal), and the publish time. Tokens therefore sort in publish
 * order, and neither a retry nor a delivery copies a body.
 *
 * A message is in exactly one place: `ready`, `urgent`, `delayed`, `blocked`, `dead`, or the hash of the consumer that
 * has it (`MINE`: delivery number → token, and `last`, the latest number). `ids` lists it while it is in one of the
 * first four.
 *
 * Of the messages with one ordering key, only one is on its way at a time. The key is then `open` in `keys` (`ORDER`),
 * and later messages are `blocked` until `release` lets the next one go. `park` turns all of them into dead letters
 * instead, and so are new messages while the key stays parked.
 *
 * The Lua text is sent to Redis with its comments, and a script's digest covers them, so longer explanations stand
 * before it.
 */
import { largeMessages } from '../../shared/pull-consumer/large-messages.ts'
import { allowOom } from '../server/out-of-memory.ts'

/** The keys of every script, in this order. A script that works for a consumer gets the hash of its deliveries last. */
export const queueKeys = [
  'ready', // list of tokens
  'urgent', // the same, served first
  'delayed', // sorted set of tokens by due time
  'messages', // token → the message
  'marks', // token → "attempts:ready since", unless these are 0 and the publish time
  'ids', // id → the tokens of the waiting messages with that id
  'blocked', // sorted set of "key NUL token": messages that wait for an earlier one with their key
  'keys', // key → "open", or "parked:reason"; the empty key is there while the queue is paused
  'seen', // sorted set of deduplication ids by expiry time; cancelled ones begin with NUL
  'wake', // list of at most two elements, on which idle consumers block
  'counter',
  'settings',
  'dead', // sorted set of tokens by position
  'letters', // token → "time:reason" of a dead letter
  'letter-index', // sorted set of "i" id NUL token, and of "k" key NUL token
  'consumers', // sorted set of consumers by lease expiry
  'alarm', // when one of the idle consumers will poll again
] as const

export const prelude: string = `
local READY, URGENT, DELAYED, MESSAGES, MARKS, IDS, BLOCKED, ORDER, SEEN, WAKE, COUNTER, SETTINGS,
  DEAD, LETTERS, LETTER_INDEX, CONSUMERS, ALARM, MINE = unpack(KEYS)
local call = redis.call
local clock = call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local TOKEN_LENGTH = 26

local function wake()
  if call('LLEN', WAKE) == 0 then call('RPUSH', WAKE, 1) end
end
local function parts(entry)
  local first = string.find(entry, '\\0', 1, true)
  local second = string.find(entry, '\\0', first + 1, true)
  return string.sub(entry, 1, first - 1), string.sub(entry, first + 1, second - 1)
end
local function attemptsOf(mark) return mark and tonumber(string.match(mark, '^%d+')) or 0 end
local function sinceOf(token, mark)
  return tonumber(mark and string.match(mark, '%d+$') or string.sub(token, 14))
end
local function listOf(token) return string.sub(token, 13, 13) == 'u' and URGENT or READY end

-- Redis keeps a hash of up to 512 short fields as a list, which every access scans. One long value turns it into a table
-- until it is empty. No id or number is NUL.
local function setAll(hash, lengthBefore, fields)
  local becomesLong = lengthBefore <= 32 and lengthBefore + #fields / 2 > 32
  if becomesLong then call('HSET', hash, '\\0', string.rep(' ', 65)) end
  call('HSET', hash, unpack(fields))
  if becomesLong then call('HDEL', hash, '\\0') end
end
local function index(id, token) call('HSET', IDS, id, (call('HGET', IDS, id) or '') .. token) end
local function unindex(id, token)
  local all = call('HGET', IDS, id)
  if not all then return end
  local at = string.find(all, token, 1, true)
  if at then all = string.sub(all, 1, at - 1) .. string.sub(all, at + TOKEN_LENGTH) end
  if all == '' then call('HDEL', IDS, id) else call('HSET', IDS, id, all) end
end
local function membersOf(set, prefix, limit)
  return call('ZRANGEBYLEX', set, '[' .. prefix .. '\\0', '(' .. prefix .. '\\1', 'LIMIT', 0, limit)
end
local function tokenOf(member) return string.sub(member, -TOKEN_LENGTH) end

-- The message of this key that was on its way is gone: the next one may go.
local function release(key)
  local member = membersOf(BLOCKED, key, 1)[1]
  if not member then call('HDEL', ORDER, key) return end
  local token = tokenOf(member)
  call('ZREM', BLOCKED, member)
  call('HSET', MARKS, token, '0:' .. now)
  call('RPUSH', READY, token)
  wake()
end
local function bury(token, id, key, reason)
  call('ZADD', DEAD, call('INCR', COUNTER), token)
  call('HSET', LETTERS, token, now .. ':' .. reason)
  call('ZADD', LETTER_INDEX, 0, 'i' .. id .. '\\0' .. token)
  if key ~= '' then call('ZADD', LETTER_INDEX, 0, 'k' .. key .. '\\0' .. token) end
end
local function park(key, reason)
  call('HSET', ORDER, key, 'parked:' .. reason)
  for _, member in ipairs(membersOf(BLOCKED, key, -1)) do
    local token = tokenOf(member)
    local id = parts(call('HGET', MESSAGES, token))
    unindex(id, token)
    bury(token, id, key, reason)
    call('ZREM', BLOCKED, member)
  end
end
-- What was delivered waits again: at the front, or until it is due.
local function putBack(token, attempts, delayMs)
  index(parts(call('HGET', MESSAGES, token)), token)
  call('HSET', MARKS, token, attempts .. ':' .. (now + delayMs))
  if delayMs > 0 then call('ZADD', DELAYED, now + delayMs, token)
  else call('LPUSH', listOf(token), token) end
end
`

/**
 * The last key is a hash of id → "expiry:digest". An entry counts only while `seen` has the id with that expiry.
 *
 * ARGV: two values for each message. The first joins its class, delay, `once` and digest (`n0`, `u500remembered77`), and the
 * second is the message.
 * @returns a character for each: `s` (stored), `d` (duplicate), `r` (reused) or `f` (full).
 */
export const publishScript: string = `${prelude}
local count = #ARGV / 2
local settings = call('HMGET', SETTINGS, 'lengthMax', 'retainMs')
local length = call('LLEN', READY) + call('LLEN', URGENT) + call('ZCARD', BLOCKED)
if length >= tonumber(settings[1] or 1000000) then return string.rep('f', count) end

local DIGESTS, hasNewIds = KEYS[#KEYS], false
local rememberedUntil = string.format('%.0f', now + tonumber(settings[2] or 600000))
local function remember(id, digest)
  local old = call('ZRANGEBYSCORE', SEEN, '-inf', now, 'LIMIT', 0, 10)
  if #old > 0 then
    call('ZREM', SEEN, unpack(old))
    call('HDEL', DIGESTS, unpack(old))
  end
  local untilMs = tonumber(call('ZSCORE', SEEN, id) or 0)
  if untilMs <= now then
    call('ZADD', SEEN, rememberedUntil, id)
    call('HSET', DIGESTS, id, rememberedUntil .. ':' .. digest)
    hasNewIds = true
    return 's'
  end
  local knownUntil, known = string.match(call('HGET', DIGESTS, id) or '', '^(%d+):(%d+)$')
  if digest == '' or tonumber(knownUntil or 0) ~= untilMs or known == digest then return 'd' end
  return math.floor(known / 2 ^ 32) == math.floor(digest / 2 ^ 32) and 'r' or 'd'
end

local ids, keys, waiting, changed, time = {}, {}, {}, {}, string.format('%013d', now)
for i = 1, count do ids[i], keys[i] = parts(ARGV[2 * i]) end
for i, tokens in ipairs(call('HMGET', IDS, unpack(ids))) do waiting[ids[i]] = tokens or '' end
local last = call('INCRBY', COUNTER, count)
local answers, messages, ready, urgent, mustWake = {}, {}, {}, {}, false
for i = 1, count do
  local id, key, how, message = ids[i], keys[i], ARGV[2 * i - 1], ARGV[2 * i]
  local class, delayMs, once, digest = 'n', 0, '', ''
  if how ~= 'n0' then class, delayMs, once, digest = string.match(how, '^(.)(%d+)(%D*)(%d*)$') end
  local token = string.format('%012x', last - count + i) .. class .. time
  if once == 'remembered' then answers[i] = remember(id, digest)
  else answers[i] = once == 'while-waiting' and waiting[id] ~= '' and 'd' or 's' end
  if answers[i] == 's' then
    messages[#messages + 1] = token
    messages[#messages + 1] = message
    local order = key ~= '' and call('HGET', ORDER, key)
    if order and order ~= 'open' then
      bury(token, id, key, string.sub(order, 8))
    else
      waiting[id] = waiting[id] .. token
      changed[id] = true
      if order then call('ZADD', BLOCKED, 0, key .. '\\0' .. token)
      elseif tonumber(delayMs) > 0 then
        local due = now + tonumber(delayMs)
        call('HSET', MARKS, token, '0:' .. due)
        call('ZADD', DELAYED, due, token)
        -- Somebody must look earlier than he meant to.
        if call('ZRANGE', DELAYED, 0, 0)[1] == token then mustWake = true end
      else
        if key ~= '' then call('HSET', ORDER, key, 'open') end
        local list = class == 'u' and urgent or ready
        list[#list + 1] = token
      end
    end
  end
end
if #messages > 0 then call('HSET', MESSAGES, unpack(messages)) end
if #ready > 0 then call('RPUSH', READY, unpack(ready)) end
if #urgent > 0 then call('RPUSH', URGENT, unpack(urgent)) end
local indexed = {}
for id in pairs(changed) do
  indexed[#indexed + 1] = id
  indexed[#indexed + 1] = waiting[id]
end
if #indexed > 0 then setAll(IDS, length, indexed) end
if mustWake or #ready + #urgent > 0 then wake() end
-- Release 0.6 removes an id without its digest.
if hasNewIds and call('HLEN', DIGESTS) > call('ZCARD', SEEN) then
  for _, id in ipairs(call('HRANDFIELD', DIGESTS, 10)) do
    if not call('ZSCORE', SEEN, id) then call('HDEL', DIGESTS, id) end
  end
end
return table.concat(answers)`

/**
 * Settles deliveries, renews the consumer's lease, and fetches the next messages.
 *
 * ARGV: consumer, ttlMs, how many to fetch, the number of the last delivery received, deliveries in flight, the count of plain
 * acknowledgements and their numbers; then for each other settlement its number, outcome, delayMs, counts, reason and parks.
 *
 * 1. It returns `gone` if the server's view of the consumer does not fit the consumer's own.
 * 2. It applies the settlements, and makes the delayed messages that are due ready.
 * 3. It takes messages, urgent ones first. If the server's `last` delivery is beyond the one that the consumer has
 *    received (`known`), a reply was lost, and it returns those deliveries again instead. That makes the script safe to
 *    repeat.
 * 4. It renews the lease, and decides who polls next: `alarm` makes one idle consumer do that for all.
 *
 * @returns The messages, their attempts, the delay until the next poll or -1, and an expired consumer to requeue, if
 * any.
 */
export const exchangeScript: string = allowOom(`${prelude}
local me, ttlMs, take, known = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local inFlight, last = tonumber(ARGV[5]), tonumber(call('HGET', MINE, 'last') or known)
if inFlight > 0 and not call('ZSCORE', CONSUMERS, me) then return 'gone' end
-- A server that lost its last moments has forgotten deliveries, or has again what was settled: begin anew.
if last < known or call('HLEN', MINE) - 1 - (last - known) > inFlight then return 'gone' end

local doneCount = tonumber(ARGV[6])
if doneCount > 0 then
  local numbers, tokens = { unpack(ARGV, 7, 6 + doneCount) }, {}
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
    local id, key = parts(call('HGET', MESSAGES, token))
    local attempts = attemptsOf(call('HGET', MARKS, token))
    if outcome == 'retry' then
      retries[#retries + 1] = { token, attempts + tonumber(counts), tonumber(delayMs) }
    else
      if outcome == 'dead' then
        call('HSET', MARKS, token, attempts + 1 .. ':' .. now)
        bury(token, id, key, reason)
      else
        call('HDEL', MESSAGES, token)
        call('HDEL', MARKS, token)
      end
      if parks == '1' and key ~= '' then park(key, reason) elseif key ~= '' then release(key) end
    end
  end
end
-- Each goes to the front, so the last goes first.
for i = #retries, 1, -1 do putBack(unpack(retries[i])) end

local due = call('ZRANGEBYSCORE', DELAYED, '-inf', now, 'LIMIT', 0, 1000)
for _, token in ipairs(due) do call('RPUSH', listOf(token), token) end
if #due > 0 then call('ZREM', DELAYED, unpack(due)) end

local tokens, entries, attempts = {}, {}, {}
if last > known then
  for number = known + 1, last do tokens[#tokens + 1] = call('HGET', MINE, number) or nil end
  if #tokens > 0 then entries = call('HMGET', MESSAGES, unpack(tokens)) end
elseif take > 0 and not call('HGET', ORDER, '') then
  local count, bytes, list = 0, 0, URGENT
  while list and count < take do
    local wanted = math.min(take - count, ${largeMessages.countMax})
    local page = call('LPOP', list, wanted) or {}
    for i, entry in ipairs(page[1] and call('HMGET', MESSAGES, unpack(page)) or page) do
      count, bytes = count + 1, bytes + #entry
      tokens[count], entries[count] = page[i], entry
    end
    if #page < wanted then list = list == URGENT and READY end
    -- It then counts as full, which wakes a consumer for the rest.
    if bytes >= ${largeMessages.countMax * largeMessages.bytesMin} then take = count end
  end
end
if #tokens > 0 then
  for i, mark in ipairs(call('HMGET', MARKS, unpack(tokens))) do attempts[i] = attemptsOf(mark) + 1 end
end
if last == known then
  local mine, ids, alone = { 'last', known + #tokens }, {}, {}
  for i, token in ipairs(tokens) do
    mine[#mine + 1] = string.format('%d', known + i) -- Redis would print it as a float, slowly
    mine[#mine + 1] = token
    ids[i] = parts(entries[i])
  end
  setAll(MINE, inFlight - doneCount, mine)
  if #ids > 0 then
    for i, waiting in ipairs(call('HMGET', IDS, unpack(ids))) do
      if waiting == tokens[i] then alone[#alone + 1] = ids[i] else unindex(ids[i], tokens[i]) end
    end
    if #alone > 0 then call('HDEL', IDS, unpack(alone)) end
  end
end

-- Who has nothing in flight need not be missed.
call('ZADD', CONSUMERS, now + (call('HLEN', MINE) > 1 and ttlMs or 3600000), me)
local silent, lookInMs = '', -1
local first = call('ZRANGE', CONSUMERS, 0, 0, 'WITHSCORES')
if tonumber(first[2]) <= now then silent = first[1] end
if #tokens < take then
  -- One of the idle looks again when the next message falls due, or the next lease ends.
  local next = tonumber(first[2])
  local delayed = call('ZRANGE', DELAYED, 0, 0, 'WITHSCORES')
  if #delayed > 0 then next = math.min(next, tonumber(delayed[2])) end
  local alarm = tonumber(call('GET', ALARM) or '')
  if not alarm or alarm > next or alarm <= now then
    lookInMs = math.max(0, next - now)
    call('SET', ALARM, next, 'PX', lookInMs + 500)
  end
elseif call('LLEN', READY) + call('LLEN', URGENT) > 0 then
  wake() -- more than this one can carry, even if it was woken for it
end
return { entries, attempts, lookInMs, silent }`)

/** Requeues a consumer's in-flight messages at the front. ARGV: consumer, and `1` if it is leaving rather than expired. */
export const requeueScript: string = allowOom(`${prelude}
local score = call('ZSCORE', CONSUMERS, ARGV[1])
local leaves = ARGV[2] == '1'
if not leaves and (not score or tonumber(score) > now) then return 0 end
local fields, numbers, tokens = call('HGETALL', MINE), {}, {}
for i = 1, #fields, 2 do
  if fields[i] ~= 'last' then
    numbers[#numbers + 1] = tonumber(fields[i])
    tokens[tonumber(fields[i])] = fields[i + 1]
  end
end
table.sort(numbers, function(a, b) return a > b end)
for _, number in ipairs(numbers) do
  local token = tokens[number]
  putBack(token, attemptsOf(call('HGET', MARKS, token)) + (leaves and 0 or 1), 0)
end
call('DEL', MINE)
call('ZREM', CONSUMERS, ARGV[1])
if leaves then call('DEL', ALARM) end -- it may have been the one to look
if leaves or #numbers > 0 then wake() end
-- The server may not yet know that its sleeping connection is closed, and would give that one the wake-up.
if leaves and call('LLEN', WAKE) == 1 then call('RPUSH', WAKE, 1) end
return #numbers`)

const retention = `local retainMs = tonumber(call('HGET', SETTINGS, 'retainMs') or 600000)`

/**
 * The last key is the hash of digests. ARGV: an id.
 * @returns 1 if a message was cancelled.
 */
export const cancelScript: string = allowOom(`${prelude}${retention}
local waiting = call('HGET', IDS, ARGV[1])
if not waiting then return 0 end
local token = string.sub(waiting, 1, TOKEN_LENGTH)
for at = TOKEN_LENGTH + 1, #waiting, TOKEN_LENGTH do -- one that came back is listed last
  local other = string.sub(waiting, at, at + TOKEN_LENGTH - 1)
  if other < token then token = other end
end
local id, key = parts(call('HGET', MESSAGES, token))
if call('ZREM', BLOCKED, key .. '\\0' .. token) == 0 then
  -- From the end, where the young ones are: a long list is searched for as long as it takes.
  if call('ZREM', DELAYED, token) == 0 then call('LREM', listOf(token), -1, token) end
  if key ~= '' then release(key) end
end
unindex(id, token)
call('HDEL', MESSAGES, token)
call('HDEL', MARKS, token)
if call('ZREM', SEEN, id) == 1 then call('ZADD', SEEN, now + retainMs, '\\0' .. id) end
call('HDEL', KEYS[#KEYS], id)
return 1`)

/** ARGV: an id. @returns how long ago it was cancelled, or -1. */
export const cancelledScript: string = `${prelude}${retention}
local untilMs = tonumber(call('ZSCORE', SEEN, '\\0' .. ARGV[1]) or 0)
return untilMs > now and math.max(0, now + retainMs - untilMs) or -1`

/**
 * ARGV: after, limit.
 * @returns the position, message, "time:reason" and attempts of each dead letter.
 */
export const deadLettersScript: string = `${prelude}
local letters = {}
local found = call('ZRANGEBYSCORE', DEAD, '(' .. ARGV[1], '+inf', 'WITHSCORES', 'LIMIT', 0, ARGV[2])
for i = 1, #found, 2 do
  local token = found[i]
  letters[#letters + 1] = { found[i + 1], call('HGET', MESSAGES, token), call('HGET', LETTERS, token),
    attemptsOf(call('HGET', MARKS, token)) }
end
return letters`
