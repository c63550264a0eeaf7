/**
 * The Lua scripts for logs in Redis. Each is atomic, and its keys are declared and share a slot.
 *
 * - `settings` (hash): partitions, retainMs, lengthMax, and `spread` if each partition has its own slot and counts.
 * - `counts` (hash): the number of entries ever appended to each partition.
 * - `entries:N` (stream): partition N. Each entry has its number `n` and its text `e`.
 * - `group:G` (hash): where the group started, and the epoch, owner, lease expiry (`until`) and position of each partition. The
 *   start is one position for all partitions, or a comma-separated list with one for each.
 * - `members:G` (sorted set): the group's members by expiry time.
 * - `holders` (hash): its fields are the groups whose unread entries outlive `retainMs`.
 *
 * A position is a stream id followed by the entry's number, as `time-sequence-number`. The parts are padded with zeros, so Lua
 * can compare positions as strings. A reader that finds a gap in the numbers knows that retention has deleted entries.
 *
 * The fields of partition 3 in `group:G` are `3:epoch`, `3:owner`, `3:until` and `3:position`. The epoch is a fencing token. It
 * grows whenever the partition is taken or released, and a commit counts only with the current one.
 *
 * Redis returns a stream entry as `{ id, { 'n', number, 'e', text } }`, so `entry[2][2]` is its number and `entry[2][4]` its
 * text. A notification is `e` with the partitions that have new entries, or `m` with a group whose members or owners have
 * changed. It is sent with `pcall`, so that a refused PUBLISH does not fail the script.
 */
import { allowOom } from '../server/out-of-memory.ts'

const readClock = `
local call = redis.call
local time = call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)`

/** KEYS: counts, then the streams. ARGV: channel, then for each entry its stream's index in KEYS, its partition and its text. */
export const appendScript: string = `
local call = redis.call
local positions, touched, list = {}, {}, {}
for at = 2, #ARGV, 3 do
  local partition = ARGV[at + 1]
  local number = string.format('%.0f', call('HINCRBY', KEYS[1], partition, 1))
  local id = call('XADD', KEYS[tonumber(ARGV[at])], '*', 'n', number, 'e', ARGV[at + 2])
  positions[#positions + 1] = id .. '-' .. number
  if not touched[partition] then
    touched[partition] = true
    list[#list + 1] = partition
  end
end
redis.pcall('PUBLISH', ARGV[1], 'e ' .. table.concat(list, ','))
return positions`

/**
 * KEYS: the stream of each request. ARGV: for each, the id after which to read, the maximum number of entries, and the size at
 * which the page ends. XRANGE copies all that it returns, so a few entries are read first to learn their size.
 */
export const readScript: string = `
local pages = {}
for at, key in ipairs(KEYS) do
  local after, limit, sizeMax = ARGV[3 * at - 2], tonumber(ARGV[3 * at - 1]), tonumber(ARGV[3 * at])
  local page, length, size, count = {}, 0, 0, math.min(4, limit)
  while count > 0 do
    local entries = redis.call('XRANGE', key, '(' .. after, '+', 'COUNT', count)
    for _, entry in ipairs(entries) do
      if size >= sizeMax then break end
      length, size, after = length + 1, size + #entry[2][4], entry[1]
      page[length] = entry
    end
    if #entries < count then break end
    count = math.min(limit - length, math.ceil((sizeMax - size) * length / size))
  end
  pages[at] = page
end
return pages`

/** KEYS: counts, stream. ARGV: partition, time. Returns the time, capped at now, and the number of the last entry before it. */
export const positionAtScript: string = `${readClock}
local count = tonumber(call('HGET', KEYS[1], ARGV[1]) or 0)
local from = math.min(tonumber(ARGV[2]), now)
local first = call('XRANGE', KEYS[2], string.format('%.0f', from), '+', 'COUNT', 1)[1]
return { from, first and tonumber(first[2][2]) - 1 or count }`

/** KEYS: counts, stream. ARGV: partition. Returns the last id (empty if there is none), the server time and the entry count. */
export const newestScript: string = `${readClock}
local count = tonumber(call('HGET', KEYS[1], ARGV[1]) or 0)
local last = call('XREVRANGE', KEYS[2], '+', '-', 'COUNT', 1)[1]
return { last and last[1] or '', now, count }`

/** KEYS: any key of the server whose time is wanted. */
export const timeScript: string = `${readClock}
return now`

/**
 * Renews a member and its partitions, and assigns it free partitions up to its share.
 *
 * KEYS: group, members. ARGV: member, ttlMs, partitions, where a new group starts (`newest`, or a stored start), channel,
 * group, how many partitions the member keeps; then the number and epoch of each partition it holds, the kept ones first.
 * Returns the share, the renewed partitions, the number, epoch and position of each newly taken one, and the group's start.
 *
 * 1. It creates the group if it is missing. The start for `newest` has the largest entry number, so that no later entry is
 *    reported as missed.
 * 2. It removes expired members, and computes the share from the member's rank by name. With 8 partitions and 3 members, the
 *    shares are 3, 3 and 2.
 * 3. It renews the kept partitions. Those that the member is giving up are `mine` too, so they are neither renewed nor taken
 *    again.
 * 4. It takes partitions whose lease is missing or has expired. It also takes one that is stored as this member's but was not
 *    listed with its current epoch, as after a lost reply. Epochs start at the current time, so that they still grow if Redis
 *    has lost the group.
 */
export const heartbeatScript: string = allowOom(`${readClock}
local GROUP, MEMBERS = KEYS[1], KEYS[2]
local me, ttl, partitions, begin, channel, group, keeps = unpack(ARGV, 1, 7)
ttl, partitions, keeps = tonumber(ttl), tonumber(partitions), tonumber(keeps)
if call('EXISTS', GROUP) == 0 then
  local position = string.format('%015.0f', now - 1) .. '-999999999999-9007199254740991'
  call('HSET', GROUP, 'begin', begin == 'newest' and position or begin)
end
call('ZREMRANGEBYSCORE', MEMBERS, '-inf', now)
local isNew = not call('ZSCORE', MEMBERS, me)
call('ZADD', MEMBERS, now + ttl, me)
local members = call('ZRANGE', MEMBERS, 0, -1)
table.sort(members)
local rank = 0
while members[rank + 1] ~= me do rank = rank + 1 end
local share = math.floor(partitions / #members) + (rank < partitions % #members and 1 or 0)

local mine, kept, taken = {}, {}, {}
for at = 8, #ARGV, 2 do
  local number, epoch = ARGV[at], ARGV[at + 1]
  -- A failover can take an epoch back, and then another member gets the same.
  local claim = call('HMGET', GROUP, number .. ':epoch', number .. ':owner')
  if claim[1] == epoch and claim[2] == me then
    mine[number] = true
    if (at - 8) / 2 < keeps then
      call('HSET', GROUP, number .. ':until', now + ttl)
      kept[#kept + 1] = tonumber(number)
    end
  end
end
for index = 0, partitions - 1 do
  if #kept + #taken >= share then break end
  local number = string.format('%d', index)
  if not mine[number] then
    local ends, owner = unpack(call('HMGET', GROUP, number .. ':until', number .. ':owner'))
    if not ends or tonumber(ends) <= now or owner == me then
      call('HSETNX', GROUP, number .. ':epoch', string.format('%.0f', now))
      local epoch = call('HINCRBY', GROUP, number .. ':epoch', 1)
      call('HSET', GROUP, number .. ':until', now + ttl, number .. ':owner', me)
      local position = call('HGET', GROUP, number .. ':position') or ''
      taken[#taken + 1] = { index, epoch, position }
    end
  end
end
if isNew then redis.pcall('PUBLISH', channel, 'm ' .. group) end
return { share, kept, taken, call('HGET', GROUP, 'begin') or '' }`)

/** KEYS: group. ARGV: the number, epoch and position of each partition. */
export const commitScript: string = allowOom(`
local call = redis.call
local answers = {}
for at = 1, #ARGV, 3 do
  local number, epoch, position = ARGV[at], ARGV[at + 1], ARGV[at + 2]
  local isOurs = call('HGET', KEYS[1], number .. ':epoch') == epoch
  if isOurs then
    local before = call('HGET', KEYS[1], number .. ':position')
    if not before or before < position then call('HSET', KEYS[1], number .. ':position', position) end
  end
  answers[#answers + 1] = isOurs and 1 or 0
end
return answers`)

/** KEYS: group. ARGV: channel, group, then the number and epoch of each partition. */
export const releaseScript: string = allowOom(`
local call = redis.call
for at = 3, #ARGV, 2 do
  local number, epoch = ARGV[at], ARGV[at + 1]
  if call('HGET', KEYS[1], number .. ':epoch') == epoch then
    call('HINCRBY', KEYS[1], number .. ':epoch', 1)
    call('HDEL', KEYS[1], number .. ':until', number .. ':owner')
  end
end
redis.pcall('PUBLISH', ARGV[1], 'm ' .. ARGV[2])
return 1`)

/** KEYS: members. ARGV: channel, group, member. */
export const leaveScript: string = `
redis.call('ZREM', KEYS[1], ARGV[3])
redis.pcall('PUBLISH', ARGV[1], 'm ' .. ARGV[2])
return 1`

/** KEYS: group, members. ARGV: partitions. Returns the member count, the group's start, and each partition's checkpoint. */
export const checkpointsScript: string = `${readClock}
local positions = {}
for index = 1, tonumber(ARGV[1]) do
  positions[index] = call('HGET', KEYS[1], string.format('%d', index - 1) .. ':position') or ''
end
return { call('ZCOUNT', KEYS[2], '(' .. now, '+inf'), call('HGET', KEYS[1], 'begin') or '', positions }`

/**
 * KEYS: counts, streams. ARGV: each stream's partition and an id. Returns the number of later entries and the age of the
 * oldest.
 */
export const backlogScript: string = `${readClock}
local waiting, oldest = 0, now
for at = 2, #KEYS do
  local first = call('XRANGE', KEYS[at], '(' .. ARGV[2 * at - 2], '+', 'COUNT', 1)[1]
  if first then
    waiting = waiting + tonumber(call('HGET', KEYS[1], ARGV[2 * at - 3])) - tonumber(first[2][2]) + 1
    oldest = math.min(oldest, tonumber(string.match(first[1], '^%d+')))
  end
end
return { waiting, now - oldest }`

/** KEYS: holders. ARGV: group, and 1 if it is a holder. */
export const setHolderScript: string = allowOom(`
if ARGV[2] == '1' then return redis.call('HSET', KEYS[1], ARGV[1], 1) end
return redis.call('HDEL', KEYS[1], ARGV[1])`)

/** KEYS: holders. */
export const holdersScript: string = allowOom(`return redis.call('HGETALL', KEYS[1])`)

/** KEYS: holders, group, members. ARGV: group. */
export const deleteGroupScript: string = allowOom(`
redis.call('HDEL', KEYS[1], ARGV[1])
return redis.call('DEL', KEYS[2], KEYS[3])`)

/**
 * KEYS: the streams. ARGV: retainMs, lengthMax, and for each stream the first id that a holder has not read, or nothing. A large
 * excess is trimmed over several calls, by whole stream nodes, so that the server is not blocked for long.
 *
 * A full server refuses all senders, so holders count only below three quarters of `maxmemory`, or of half the machine's memory.
 */
export const sweepScript: string = `${readClock}
local agedBefore = math.max(0, now - ARGV[1])
local function hasRoom()
  local info = redis.pcall('INFO', 'memory')
  if type(info) ~= 'string' then return true end
  local function fact(name) return tonumber(string.match(info, '\\n' .. name .. ':(%d+)') or 0) end
  local limit = fact('maxmemory') > 0 and fact('maxmemory') or fact('total_system_memory') / 2
  return limit == 0 or fact('used_memory') < 0.75 * limit
end
for at, key in ipairs(KEYS) do
  local from, unread = string.format('%.0f', agedBefore), ARGV[at + 2]
  if unread ~= '' and tonumber(string.match(unread, '^%d+')) < agedBefore and hasRoom() then from = unread end
  if call('XTRIM', key, 'MINID', '~', from, 'LIMIT', 10000) < 10000 then
    call('XTRIM', key, 'MINID', '=', from)
  end
  if call('XTRIM', key, 'MAXLEN', '~', ARGV[2], 'LIMIT', 10000) < 10000 then
    call('XTRIM', key, 'MAXLEN', '=', ARGV[2])
  end
end
return 1`
