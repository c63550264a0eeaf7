/**
 * The keys of a queue in Redis, and the Lua functions that its scripts share. Each script is atomic, and all keys of a queue
 * share a slot. `publish-script.ts`, `consumer-scripts.ts` and `admin-scripts.ts` have the larger scripts.
 *
 * A message is stored once, in the hash `messages`, as `id NUL key NUL head NUL body`. All other keys refer to it by its
 * token: a counter in 12 hex digits, `u` (urgent) or `n` (normal), and the publish time. Tokens therefore sort in publish
 * order, and neither a retry nor a delivery copies a body.
 *
 * A message is in exactly one place: `ready`, `urgent`, `delayed`, `blocked`, `dead`, or the hash of the consumer that
 * has it (`MINE`: delivery number → token, and `last`, the latest number). `ids` lists it while it is in one of the
 * first four.
 *
 * Of the messages with one ordering key, only one is ready, delayed or in flight at a time. The key is then `open` in `keys`
 * (`ORDER`), and later messages are `blocked` until `releaseKey` lets the next one go. `parkKey` turns all of them into dead
 * letters instead, and new messages become dead letters too while the key stays parked.
 */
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


-- Wakes one of the idle consumers, which block on this list.
local function wake()
  if call('LLEN', WAKE) == 0 then call('RPUSH', WAKE, 1) end
end

-- The id and the ordering key of a stored message. The key is empty if it has none.
local function idAndKey(entry)
  local first = string.find(entry, '\\0', 1, true)
  local second = string.find(entry, '\\0', first + 1, true)
  return string.sub(entry, 1, first - 1), string.sub(entry, first + 1, second - 1)
end

-- A mark is "attempts:ready since". A message without one has had no attempt, and is ready since the time in its token.
local function attemptsOf(mark) return mark and tonumber(string.match(mark, '^%d+')) or 0 end
local function sinceOf(token, mark)
  return tonumber(mark and string.match(mark, '%d+$') or string.sub(token, 14))
end
local function listOf(token) return string.sub(token, 13, 13) == 'u' and URGENT or READY end

-- HSET for a hash that may become long. Redis keeps a hash of up to 512 short fields as a list, which every access scans. One
-- long value turns it into a table until it is empty, so one is added and removed. Its field is NUL, which no id or number is.
local function setAll(hash, lengthBefore, fields)
  local becomesLong = lengthBefore <= 32 and lengthBefore + #fields / 2 > 32
  if becomesLong then call('HSET', hash, '\\0', string.rep(' ', 65)) end
  call('HSET', hash, unpack(fields))
  if becomesLong then call('HDEL', hash, '\\0') end
end

-- IDS holds the tokens of an id as one string, without separators.
local function index(id, token) call('HSET', IDS, id, (call('HGET', IDS, id) or '') .. token) end
local function unindex(id, token)
  local all = call('HGET', IDS, id)
  if not all then return end
  local at = string.find(all, token, 1, true)
  if at then all = string.sub(all, 1, at - 1) .. string.sub(all, at + TOKEN_LENGTH) end
  if all == '' then call('HDEL', IDS, id) else call('HSET', IDS, id, all) end
end

-- The members "prefix NUL token" of a sorted set, in publish order. The limit -1 gives all.
local function membersOf(set, prefix, limit)
  return call('ZRANGEBYLEX', set, '[' .. prefix .. '\\0', '(' .. prefix .. '\\1', 'LIMIT', 0, limit)
end
local function tokenOf(member) return string.sub(member, -TOKEN_LENGTH) end

-- Makes the next message of a key ready, after the one before it is gone. A key without messages is forgotten.
local function releaseKey(key)
  local member = membersOf(BLOCKED, key, 1)[1]
  if not member then
    call('HDEL', ORDER, key)
    return
  end
  local token = tokenOf(member)
  call('ZREM', BLOCKED, member)
  call('HSET', MARKS, token, '0:' .. now)
  call('RPUSH', READY, token)
  wake()
end

-- The caller has already removed the message from its place.
local function deadLetter(token, id, key, reason)
  call('ZADD', DEAD, call('INCR', COUNTER), token)
  call('HSET', LETTERS, token, now .. ':' .. reason)
  call('ZADD', LETTER_INDEX, 0, 'i' .. id .. '\\0' .. token)
  if key ~= '' then call('ZADD', LETTER_INDEX, 0, 'k' .. key .. '\\0' .. token) end
end

-- Stops a key, and turns its blocked messages into dead letters.
local function parkKey(key, reason)
  call('HSET', ORDER, key, 'parked:' .. reason)
  for _, member in ipairs(membersOf(BLOCKED, key, -1)) do
    local token = tokenOf(member)
    local id = idAndKey(call('HGET', MESSAGES, token))
    unindex(id, token)
    deadLetter(token, id, key, reason)
    call('ZREM', BLOCKED, member)
  end
end

-- Returns a delivered message to the front of its list, or delays it.
local function putBack(token, attempts, delayMs)
  index(idAndKey(call('HGET', MESSAGES, token)), token)
  call('HSET', MARKS, token, attempts .. ':' .. (now + delayMs))
  if delayMs > 0 then
    call('ZADD', DELAYED, now + delayMs, token)
  else
    call('LPUSH', listOf(token), token)
  end
end
`

const retention = `local retainMs = tonumber(call('HGET', SETTINGS, 'retainMs') or 600000)`

/**
 * Removes the oldest waiting message with an id. The last key is the hash of digests. ARGV: the id.
 * @returns 1 if a message was cancelled.
 */
export const cancelScript: string = allowOom(`${prelude}${retention}
local waiting = call('HGET', IDS, ARGV[1])
if not waiting then return 0 end

-- The oldest token is the smallest. It need not be the first, because a message that is put back is listed last.
local token = string.sub(waiting, 1, TOKEN_LENGTH)
for at = TOKEN_LENGTH + 1, #waiting, TOKEN_LENGTH do
  local other = string.sub(waiting, at, at + TOKEN_LENGTH - 1)
  if other < token then token = other end
end
local id, key = idAndKey(call('HGET', MESSAGES, token))

local wasBlocked = call('ZREM', BLOCKED, key .. '\\0' .. token) ~= 0
if not wasBlocked then
  local wasDelayed = call('ZREM', DELAYED, token) ~= 0
  -- The list is searched from its end, where the newest messages are. That takes long if an old one is cancelled in a long list.
  if not wasDelayed then call('LREM', listOf(token), -1, token) end
  if key ~= '' then releaseKey(key) end
end
unindex(id, token)
call('HDEL', MESSAGES, token)
call('HDEL', MARKS, token)

-- The id may be published again. Under a NUL prefix, cancelledScript finds when it was cancelled.
local wasRemembered = call('ZREM', SEEN, id) == 1
if wasRemembered then call('ZADD', SEEN, now + retainMs, '\\0' .. id) end
call('HDEL', KEYS[#KEYS], id)
return 1`)

/** ARGV: an id. @returns how long ago its message was cancelled, or -1. */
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
