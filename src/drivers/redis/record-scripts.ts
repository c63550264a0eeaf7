/**
 * The Lua scripts for records in Redis. All keys of a space share one slot, and every key is declared.
 *
 * - `versions` (hash): key → version. The field `''` holds the space's last version, so that versions grow across deletions.
 * - `values` (hash): key → value. It is separate from the version, so that a heartbeat does not rewrite the value.
 * - `names` (sorted set): all keys with score 0, in the order of `list`.
 * - `due` (sorted set): key → due time, in ms since 1970.
 * - `ends` (sorted set): key → expiry time.
 *
 * Each write deletes up to 50 expired records. That is more than a write can add, so they cannot pile up.
 * If a script has deleted 50 (`#old == 50`), others may be left, and it must check its own key for expiry too.
 */
import { allowOom } from './server/out-of-memory.ts'

const prelude = `
local versions, values, names, due, ends = unpack(KEYS)
local call = redis.call
local time = call('TIME')
local us = time[1] * 1000000 + time[2]
local ms = math.floor(us / 1000)
local function expired(key)
  local at = call('ZSCORE', ends, key)
  return at and tonumber(at) <= ms
end`

const writePrelude = `${prelude}
local function drop(key)
  call('HDEL', versions, key)
  call('HDEL', values, key)
  call('ZREM', names, key)
  call('ZREM', due, key)
  call('ZREM', ends, key)
end
local old = call('ZRANGEBYSCORE', ends, '-inf', ms, 'LIMIT', 0, 50)
for _, key in ipairs(old) do drop(key) end
-- The last version of the space, and the next: exact as a double until the year 2248.
local function next_version(last)
  return string.format('%.0f', math.max(math.floor(us * 1.024), (tonumber(last) or 0) + 1))
end`

/** ARGV: key. */
export const getScript: string = `${prelude}
local version = call('HGET', versions, ARGV[1])
if not version or expired(ARGV[1]) then return false end
return { version, call('HGET', values, ARGV[1]) }`

/** ARGV: start of the range, limit. Expired records do not shorten a page. */
export const listScript: string = `${prelude}
local start, left = ARGV[1], tonumber(ARGV[2])
local page = {}
while left > 0 do
  local keys = call('ZRANGEBYLEX', names, start, '+', 'LIMIT', 0, left)
  if #keys == 0 then break end
  for _, key in ipairs(keys) do
    if not expired(key) then
      page[#page + 1] = { key, call('HGET', values, key), call('HGET', versions, key) }
      left = left - 1
    end
  end
  start = '(' .. keys[#keys]
end
return page`

/** ARGV: key, expected version, value, due in ms, expires in ms, channel to notify. An empty string means absent. */
export const putScript: string = `${writePrelude}
local key, expected, value, due_in, ends_in, channel = unpack(ARGV)
if #old == 50 and expired(key) then drop(key) end
local known = call('HMGET', versions, '', key)
if (known[2] or 'absent') ~= expected then return false end
local version = next_version(known[1])
if ends_in == '0' then
  drop(key)
  call('HSET', versions, '', version)
else
  call('HSET', versions, '', version, key, version)
  if value ~= '' then call('HSET', values, key, value) end
  if not known[2] then call('ZADD', names, 0, key) end
  if due_in == 'never' then call('ZREM', due, key)
  elseif due_in ~= '' then call('ZADD', due, ms + due_in, key) end
  if ends_in ~= '' then call('ZADD', ends, ms + ends_in, key) end
end
if channel ~= '' then redis.pcall('PUBLISH', channel, '') end
return version`

/** Used for a record that exists or that a worker needs, so that work in flight can finish when Redis is out of memory. */
export const putWhenFullScript: string = allowOom(putScript)

/** ARGV: limit. Returns in how many ms each of the earliest records is due; below 0 if it is overdue. */
export const dueScript: string = `${prelude}
local found, times = call('ZRANGE', due, 0, ARGV[1] - 1, 'WITHSCORES'), {}
for at = 2, #found, 2 do times[#times + 1] = math.ceil(found[at] - ms) end
return times`

/**
 * ARGV: prefix, limit, first and last rank in `due`. Returns how many ranks exist; then key, value, version and in how many ms
 * it is due, for each match.
 */
export const listDueScript: string = `${prelude}
local found, page = call('ZRANGE', due, ARGV[3], ARGV[4], 'WITHSCORES'), {}
for at = 1, #found, 2 do
  local key = found[at]
  if #page == tonumber(ARGV[2]) then break end
  if string.sub(key, 1, #ARGV[1]) == ARGV[1] and not expired(key) then
    page[#page + 1] = { key, call('HGET', values, key), call('HGET', versions, key), math.ceil(found[at + 1] - ms) }
  end
end
return { #found / 2, page }`

/** ARGV: limit, hold in ms. Returns in how many ms the next is due, or -1; then key, value and version of each. */
export const takeScript: string = allowOom(`${writePrelude}
local taken = {}
local version
for _, key in ipairs(call('ZRANGEBYSCORE', due, '-inf', ms, 'LIMIT', 0, ARGV[1])) do
  if #old == 50 and expired(key) then drop(key)
  else
    version = version or next_version(call('HGET', versions, ''))
    call('HSET', versions, '', version, key, version)
    call('ZADD', due, ms + ARGV[2], key)
    taken[#taken + 1] = { key, call('HGET', values, key), version }
  end
end
local soonest = call('ZRANGE', due, 0, 0, 'WITHSCORES')[2]
return { soonest and math.max(0, math.ceil(soonest - ms)) or -1, taken }`)

/**
 * KEYS[6] is the deduplication key of the id. ARGV: key, addend, minimum, maximum, and how long to keep the id in ms. An empty
 * string means absent. Returns the sum, `false` if it is refused, or '' if the record is not a number.
 *
 * HINCRBY is exact to 64 bits, but Lua only to 53. Where Lua is exact, the bounds are checked before the addition, so a
 * refusal costs no write. They are checked again afterwards for larger numbers.
 */
export const addScript: string = `${writePrelude}
local key, addend, min, max, retain = unpack(ARGV)
if retain ~= '' then
  local answer = call('GET', KEYS[6])
  if answer then return answer end
end
if #old == 50 and expired(key) then drop(key) end
local known = call('HMGET', versions, '', key)
local before = known[2] and call('HGET', values, key) or '0'
if before ~= '0' and not string.find(before, '^-?[1-9]%d*$') then return '' end
local function outside(sum)
  return min ~= '' and sum < tonumber(min) or max ~= '' and sum > tonumber(max)
end
if math.abs(before) < 2 ^ 53 and outside(before + addend) then return false end
local done = redis.pcall('HINCRBY', values, key, addend)
if type(done) == 'table' then
  if string.find(done.err, 'overflow') then return false end
  if string.find(done.err, 'not an integer') then return '' end
  call('HINCRBY', values, key, addend) -- the server refuses writes: fail with its error
end
local sum = call('HGET', values, key)
if outside(tonumber(sum)) or sum == '-9223372036854775808' then
  call('HSET', values, key, before)
  return false
end
local version = next_version(known[1])
call('HSET', versions, '', version, key, version)
if not known[2] then call('ZADD', names, 0, key) end
if retain ~= '' then call('SET', KEYS[6], sum, 'PX', retain) end
return sum`
