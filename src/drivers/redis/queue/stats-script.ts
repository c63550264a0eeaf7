/**
 * The statistics of a queue in Redis. Due messages and those of expired consumers count as ready, even if no consumer is
 * running to move them.
 */
import { prelude } from './scripts.ts'

/** @returns ready, oldestMs, delayed, in flight, blocked, dead. */
export const statsScript: string = `${prelude}
local oldest = now
for _, list in ipairs({ READY, URGENT }) do
  -- What came back stands in front, so the oldest need not be the first.
  local tokens = call('LRANGE', list, 0, 99)
  if #tokens > 0 then
    for i, mark in ipairs(call('HMGET', MARKS, unpack(tokens))) do
      oldest = math.min(oldest, sinceOf(tokens[i], mark))
    end
  end
end
local ready = call('LLEN', READY) + call('LLEN', URGENT)
local delayed, blocked, dead = call('ZCARD', DELAYED), call('ZCARD', BLOCKED), call('ZCARD', DEAD)
local inFlight = call('HLEN', MESSAGES) - ready - delayed - blocked - dead

local due = call('ZCOUNT', DELAYED, '-inf', now)
if due > 0 then oldest = math.min(oldest, tonumber(call('ZRANGE', DELAYED, 0, 0, 'WITHSCORES')[2])) end
local abandoned, silent = 0, call('ZRANGEBYSCORE', CONSUMERS, '-inf', now, 'WITHSCORES', 'LIMIT', 0, 1000)
for i = 1, #silent, 2 do
  -- The key "consumer:ID" is in the same slot, and has one field beside the deliveries.
  local count = call('HLEN', string.sub(CONSUMERS, 1, -2) .. ':' .. silent[i]) - 1
  if count > 0 then
    abandoned = abandoned + count
    oldest = math.min(oldest, tonumber(silent[i + 1]))
  end
end
return { ready + due + abandoned, now - oldest, delayed - due, inFlight - abandoned, blocked, dead }`
