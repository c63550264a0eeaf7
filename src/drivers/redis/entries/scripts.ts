/**
 * The Lua scripts for entries, on the keys that `../record-scripts.ts` describes. A batch costs a few variadic commands, however
 * many entries it has.
 */
import { allowOom } from '../server/out-of-memory.ts'

const prelude = `
local versions, values, names, due, ends = unpack(KEYS)
local call = redis.call
local time = call('TIME')
local us = time[1] * 1000000 + time[2]
local ms = math.floor(us / 1000)
-- Sets found[at] to false where keys[at] has expired.
local function without_expired(keys, found)
  if #keys > 1 and call('ZCOUNT', ends, '-inf', ms) == 0 then return found end
  for at, score in ipairs(call('ZMSCORE', ends, unpack(keys))) do
    if score and tonumber(score) <= ms then found[at] = false end
  end
  return found
end
local function apply(command, key, list)
  if #list > 0 then call(command, key, unpack(list)) end
end
local function drop(keys)
  apply('HDEL', versions, keys)
  apply('HDEL', values, keys)
  apply('ZREM', names, keys)
  apply('ZREM', ends, keys)
end`

/** ARGV: the keys as JSON, the longest value to return, and 1 to return versions too. */
export const readScript: string = `${prelude}
local keys, longest = cjson.decode(ARGV[1]), tonumber(ARGV[2])
local found = without_expired(keys, call('HMGET', values, unpack(keys)))
for at, value in ipairs(found) do
  if value and #value > longest then found[at] = '' end
end
return { found, ARGV[3] == '1' and call('HMGET', versions, unpack(keys)) }`

/** ARGV: the lists of keys, conditions and TTLs (-1 keeps it) as JSON, and then any values. Returns a digit for each write. */
export const writeScript: string = `${prelude}
local keys, conditions, ttls = unpack(cjson.decode(ARGV[1]))
local known = without_expired(keys, call('HMGET', versions, unpack(keys)))
local version = ARGV[2] and string.format('%.0f',
  math.max(math.floor(us * 1.024), (tonumber(call('HGET', versions, '')) or 0) + 1))
local results, new_versions, new_values, new_names, new_ends, deleted, scores = {}, {}, {}, {}, {}, {}, {}
local function push(list, first, second)
  local size = #list
  list[size + 1] = first
  list[size + 2] = second
end
for at, key in ipairs(keys) do
  local expected, old, ttl = conditions[at], known[at], ttls[at]
  local matches = expected == 'any' or expected == (old or 'absent') or (old and expected == 'present')
  results[at] = matches and '1' or '0'
  if matches and ttl == 0 then push(deleted, key)
  elseif matches then
    if version then
      push(new_versions, key, version)
      push(new_values, key, ARGV[at + 1])
    end
    if not old then push(new_names, '0', key) end
    if ttl > 0 then
      scores[ttl] = scores[ttl] or string.format('%.0f', ms + ttl)
      push(new_ends, scores[ttl], key)
    end
  end
end
if #new_versions > 0 then call('HSET', versions, '', version, unpack(new_versions)) end
apply('HSET', values, new_values)
apply('ZADD', names, new_names)
apply('ZADD', ends, new_ends)
drop(deleted)
return table.concat(results)`

/** For writes without values. */
export const expireScript: string = allowOom(writeScript)

/** ARGV: from, before, budget, limit. Returns the live keys, and the key after the budget. */
export const byKeyScript: string = `${prelude}
local budget, limit, live = tonumber(ARGV[3]), tonumber(ARGV[4]), {}
local keys = call('ZRANGEBYLEX', names, '[' .. ARGV[1], '(' .. ARGV[2], 'LIMIT', 0, budget + 1)
local following = #keys > budget and table.remove(keys)
for _, key in ipairs(#keys > 0 and without_expired(keys, keys) or keys) do
  if key and #live < limit then live[#live + 1] = key end
end
return { live, following }`

/** ARGV: budget. Returns all live keys, unless there are more. The client sorts them, because Lua compares by locale. */
export const byExpiryScript: string = `${prelude}
return call('ZCOUNT', ends, ms + 1, '+inf') <= tonumber(ARGV[1]) and call('ZRANGEBYSCORE', ends, ms + 1, '+inf')`

/** ARGV: limit. Returns in how many ms the next entry expires. */
export const sweepScript: string = `${prelude}
drop(call('ZRANGEBYSCORE', ends, '-inf', ms, 'LIMIT', 0, ARGV[1]))
local soonest = call('ZRANGE', ends, 0, 0, 'WITHSCORES')[2]
return soonest and math.max(0, math.ceil(soonest - ms))`
