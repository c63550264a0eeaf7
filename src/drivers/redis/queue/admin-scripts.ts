/**
 * The admin scripts for queues in Redis. A script blocks the server, so each handles a bounded number of messages.
 *
 * `scripts.ts` describes the keys. A segment is a part of the queue that can be listed: `urgent`, `ready`, `due`,
 * `delayed`, `blocked`, `dead`, `in-flight` (held by a live consumer) or `abandoned` (held by an expired one).
 *
 * A parked key has one dead letter that failed, its head, and behind it those that never had an attempt. Discarding the
 * head by id unparks the key and restores the others. Redriving any letter of a parked key also redrives its head and
 * all later ones, so that their order is kept.
 */
import { largeMessages } from '../../shared/pull-consumer/large-messages.ts'
import { matchesMax } from '../../shared/queue-admin/admin.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { prelude } from './scripts.ts'

/** What the scripts that list messages share. */
const readPrelude = `${prelude}
local rows = {}

-- Adds a Row of admin.ts, and returns the size of its message.
local function addRow(segment, token)
  local entry = call('HGET', MESSAGES, token)
  local mark = call('HGET', MARKS, token)
  -- The mark does not count the attempt that is under way.
  local isHeld = segment == 'in-flight' or segment == 'abandoned'
  local attempts = attemptsOf(mark) + (isHeld and 1 or 0)
  -- The detail is "time:reason" for a dead letter, and otherwise the due time.
  local detail = segment == 'dead' and call('HGET', LETTERS, token) or string.format('%d', sinceOf(token, mark))
  local position = segment == 'dead' and call('ZSCORE', DEAD, token) or ''
  rows[#rows + 1] = { segment, entry, attempts, detail, position }
  return #entry
end

-- The tokens that live consumers hold (in-flight), or expired ones (abandoned), in publish order.
local function held(segment)
  local tokens = {}
  local min, max = '(' .. now, '+inf'
  if segment == 'abandoned' then min, max = '-inf', now end
  for _, consumer in ipairs(call('ZRANGEBYSCORE', CONSUMERS, min, max, 'LIMIT', 0, 10000)) do
    -- The key "consumer:ID" is in the same slot.
    local fields = call('HGETALL', string.sub(CONSUMERS, 1, -2) .. ':' .. consumer)
    for i = 1, #fields, 2 do
      if fields[i] ~= 'last' then tokens[#tokens + 1] = fields[i + 1] end
    end
  end
  table.sort(tokens)
  return tokens
end
`

/**
 * Lists a page of one segment. ARGV: segment, from, to, limit, and the cursor as a number and a member. The times select by
 * publish time, or for dead letters by the time of death.
 *
 * The cursor points to the first unread message, so it stays valid if the messages already read are removed. Its member is
 * empty at first. Its number helps to find the member: it is the index in a list, the due time, or a dead letter's position.
 * @returns the rows, and the next cursor if there is one.
 */
export const listScript: string = `${readPrelude}
local segment, from, to, limit = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local cursorNumber, cursorMember = tonumber(ARGV[5]), ARGV[6]
local isFirstPage = cursorMember == ''
-- How many messages are examined. A range of time may reject many of them.
local isFiltered = from > 0 or to < now
local span = isFiltered and 5000 or limit
local function diedAt(token) return tonumber(string.match(call('HGET', LETTERS, token), '^%d+')) end

-- 1. Find the candidates: one more than are examined, which becomes the next cursor. numberAt gives the number of a cursor.
local members = {}
local numberAt = function() return 0 end
if segment == 'urgent' or segment == 'ready' then
  local list = segment == 'urgent' and URGENT or READY
  local start = 0
  if not isFirstPage then
    -- The member has moved if messages were taken or put back. If it is gone, the page begins at the front.
    local isInPlace = call('LINDEX', list, cursorNumber) == cursorMember
    start = isInPlace and cursorNumber or call('LPOS', list, cursorMember, 'MAXLEN', cursorNumber + 10000) or 0
  end
  members = call('LRANGE', list, start, start + span)
  numberAt = function(i) return start + i - 1 end
elseif segment == 'due' or segment == 'delayed' then
  -- Both are in DELAYED, whose first members are due. If the cursor's member has gone, the page begins at its due time.
  local dueCount = call('ZCOUNT', DELAYED, '-inf', now)
  local isInPlace = not isFirstPage and tonumber(call('ZSCORE', DELAYED, cursorMember) or -1) == cursorNumber
  local start = isInPlace and call('ZRANK', DELAYED, cursorMember) or call('ZCOUNT', DELAYED, '-inf', '(' .. ARGV[5])
  if segment == 'delayed' then start = math.max(start, dueCount) end
  local stop = start + span
  if segment == 'due' then stop = math.min(stop, dueCount - 1) end
  if stop >= start then members = call('ZRANGE', DELAYED, start, stop) end
  numberAt = function(i) return tonumber(call('ZSCORE', DELAYED, members[i])) end
elseif segment == 'blocked' then
  members = call('ZRANGEBYLEX', BLOCKED, '[' .. cursorMember, '+', 'LIMIT', 0, span + 1)
elseif segment == 'dead' then
  -- Positions are in the order of time, so a binary search counts those that died up to a time.
  local function countUpTo(atMs)
    local low, high = 0, call('ZCARD', DEAD)
    while low < high do
      local middle = math.floor((low + high) / 2)
      if diedAt(call('ZRANGE', DEAD, middle, middle)[1]) <= atMs then low = middle + 1 else high = middle end
    end
    return low
  end
  -- Dead letters are listed newest first: the ranks from start to before stop, in reverse.
  local stop = isFirstPage and countUpTo(to) or call('ZCOUNT', DEAD, '-inf', ARGV[5])
  local start = math.max(countUpTo(from - 1), stop - limit - 1)
  local ascending = stop > start and call('ZRANGE', DEAD, start, stop - 1) or {}
  for i = #ascending, 1, -1 do members[#members + 1] = ascending[i] end
  numberAt = function(i) return tonumber(call('ZSCORE', DEAD, members[i])) end
else
  for _, token in ipairs(held(segment)) do
    if token >= cursorMember then members[#members + 1] = token end
  end
end

-- 2. Read those in the range of time, until the page is full.
local bytes = 0
for i, member in ipairs(members) do
  local isFull = #rows == limit or i > span or bytes > 4000000
  if isFull then return { rows, numberAt(i), member } end
  local token = tokenOf(member)
  local atMs = segment == 'dead' and diedAt(token) or tonumber(string.sub(token, 14))
  if atMs >= from and atMs <= to then bytes = bytes + addRow(segment, token) end
end
return { rows }`

/** Finds the messages with an id: dead, then waiting, then held. ARGV: the id. @returns up to `matchesMax` rows. */
export const findScript: string = `${readPrelude}
local id = ARGV[1]
for _, member in ipairs(membersOf(LETTER_INDEX, 'i' .. id, ${matchesMax})) do addRow('dead', tokenOf(member)) end

local waiting = call('HGET', IDS, id) or ''
for at = 1, math.min(#waiting, (${matchesMax} - #rows) * TOKEN_LENGTH), TOKEN_LENGTH do
  local token = string.sub(waiting, at, at + TOKEN_LENGTH - 1)
  local _, key = idAndKey(call('HGET', MESSAGES, token))
  local segment = 'ready'
  if tonumber(call('ZSCORE', DELAYED, token) or 0) > now then
    segment = 'delayed'
  elseif call('ZSCORE', BLOCKED, key .. '\\0' .. token) then
    segment = 'blocked'
  end
  addRow(segment, token)
end

-- No index has the ids of held messages, so all of them are read.
for _, segment in ipairs({ 'in-flight', 'abandoned' }) do
  for _, token in ipairs(held(segment)) do
    if #rows < ${matchesMax} and idAndKey(call('HGET', MESSAGES, token)) == id then addRow(segment, token) end
  end
end
return rows`

const oldestDead = `
-- The next batch of dead letters up to a position. It is smaller if one of the messages is large.
local function oldestDead(upTo)
  local tokens = call('ZRANGEBYSCORE', DEAD, '-inf', upTo, 'LIMIT', 0, 500)
  for _, token in ipairs(tokens) do
    local isLarge = #call('HGET', MESSAGES, token) >= ${largeMessages.bytesMin}
    if isLarge then return { unpack(tokens, 1, math.min(#tokens, ${largeMessages.countMax})) } end
  end
  return tokens
end`

const letters = `
local function positionOf(token) return tonumber(call('ZSCORE', DEAD, token)) end

-- The tokens of the letters that have one of the ids from ARGV[3] on and, unless ARGV[2] is empty, one of the positions in it.
local function selectedLetters()
  local tokens, isWanted = {}, {}
  for position in string.gmatch(ARGV[2], '%d+') do isWanted[tonumber(position)] = true end
  for i = 3, #ARGV do
    for _, member in ipairs(membersOf(LETTER_INDEX, 'i' .. ARGV[i], -1)) do
      local token = tokenOf(member)
      if ARGV[2] == '' or isWanted[positionOf(token)] then tokens[#tokens + 1] = token end
    end
  end
  return tokens
end

local function isParked(key) return key ~= '' and (call('HGET', ORDER, key) or 'open') ~= 'open' end

-- The letters of a key, and the position of its head, which is the newest with an attempt. Without one that is 0.
local function lettersOf(key)
  local tokens, head = {}, 0
  for i, member in ipairs(membersOf(LETTER_INDEX, 'k' .. key, -1)) do
    tokens[i] = tokenOf(member)
    if attemptsOf(call('HGET', MARKS, tokens[i])) > 0 then head = math.max(head, positionOf(tokens[i])) end
  end
  return tokens, head
end

-- Turns a dead letter into a waiting message without attempts. The first one of a key opens it, and later ones are blocked.
local function restore(token)
  local id, key = idAndKey(call('HGET', MESSAGES, token))
  call('ZREM', DEAD, token)
  call('HDEL', LETTERS, token)
  call('ZREM', LETTER_INDEX, 'i' .. id .. '\\0' .. token, 'k' .. key .. '\\0' .. token)
  call('HSET', MARKS, token, '0:' .. now)
  index(id, token)
  local mustWait = key ~= '' and call('HSETNX', ORDER, key, 'open') == 0
  if mustWait then
    call('ZADD', BLOCKED, 0, key .. '\\0' .. token)
  else
    call('RPUSH', listOf(token), token)
  end
end`

/**
 * ARGV: `ids`, a list of positions that may be empty, and distinct ids; or `all` and the last position, which is absent at first.
 * @returns how many were deleted, and the last position. With `all`, call it until it deletes none.
 */
export const discardScript: string = allowOom(`${prelude}${oldestDead}${letters}
local count, upTo = 0, ARGV[2]

local function discard(token)
  local id, key = idAndKey(call('HGET', MESSAGES, token))
  call('ZREM', DEAD, token)
  call('ZREM', SEEN, id)
  call('ZREM', LETTER_INDEX, 'i' .. id .. '\\0' .. token, 'k' .. key .. '\\0' .. token)
  for _, hash in ipairs({ LETTERS, MESSAGES, MARKS }) do call('HDEL', hash, token) end
  -- A parked key ends with its last letter.
  if key ~= '' and call('HGET', ORDER, key) ~= 'open' and #membersOf(LETTER_INDEX, 'k' .. key, 1) == 0 then
    call('HDEL', ORDER, key)
  end
  count = count + 1
end

if ARGV[1] == 'all' then
  -- The first call fixes the last position, so that the calls end even while more messages die.
  upTo = upTo or call('ZRANGE', DEAD, -1, -1, 'WITHSCORES')[2] or '0'
  for _, token in ipairs(oldestDead(upTo)) do discard(token) end
else
  -- The head of each parked key is noted before the first of its letters is discarded.
  local parkedKeys, headBefore = {}, {}
  for _, token in ipairs(selectedLetters()) do
    local _, key = idAndKey(call('HGET', MESSAGES, token))
    if not headBefore[key] and isParked(key) then
      local _, head = lettersOf(key)
      parkedKeys[#parkedKeys + 1] = key
      headBefore[key] = head
    end
    discard(token)
  end

  -- A key that has lost its head is unparked, and its letters without an attempt wait again.
  for _, key in ipairs(parkedKeys) do
    local tokens, head = lettersOf(key)
    if head == 0 or head < headBefore[key] then
      call('HDEL', ORDER, key)
      for _, token in ipairs(tokens) do
        if attemptsOf(call('HGET', MARKS, token)) == 0 then restore(token) end
      end
      wake()
    end
  end
end
return { count, upTo }`)

/** A paused queue has the empty key in `ORDER`. ARGV: `pause`, `resume` or `read`. @returns 1 if it is paused now. */
export const pauseScript: string = allowOom(`${prelude}
if ARGV[1] == 'pause' then call('HSET', ORDER, '', 'parked:paused') end
if ARGV[1] == 'resume' and call('HDEL', ORDER, '') == 1 then wake() end
return call('HGET', ORDER, '') and 1 or 0`)

/**
 * ARGV: `ids`, a list of positions that may be empty, and distinct ids; or `all` and the last position, which is absent at first.
 * @returns how many were moved, and the last position. With `all`, call it until it moves none.
 */
export const redriveScript: string = `${prelude}${oldestDead}${letters}
local found, upTo = {}, ARGV[2]
if ARGV[1] == 'all' then
  upTo = upTo or call('ZRANGE', DEAD, -1, -1, 'WITHSCORES')[2]
  if not upTo then return { 0, '0' } end
  found = oldestDead(upTo)
else
  found = selectedLetters()
end

-- A letter of a parked key unparks it, and brings along the head and all letters after the earlier of the two.
local chosen, isChosen = {}, {}
local function choose(token)
  if isChosen[token] then return end
  isChosen[token] = true
  chosen[#chosen + 1] = token
end
table.sort(found)
for _, token in ipairs(found) do
  choose(token)
  local _, key = idAndKey(call('HGET', MESSAGES, token))
  if isParked(key) then
    call('HDEL', ORDER, key)
    local tokens, head = lettersOf(key)
    local first = math.min(head, positionOf(token))
    for _, other in ipairs(tokens) do
      if positionOf(other) >= first then choose(other) end
    end
  end
end

-- Tokens sort in publish order, in which the letters of a key must be restored.
table.sort(chosen)
for _, token in ipairs(chosen) do restore(token) end
if #chosen > 0 then wake() end
return { #chosen, upTo or '0' }`
