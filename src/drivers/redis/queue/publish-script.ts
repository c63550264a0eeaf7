/**
 * The script that publishes a batch of messages to one queue in Redis. `scripts.ts` describes the keys.
 */
import { prelude } from './scripts.ts'

/**
 * The last key is a hash of id → "expiry:digest". An entry counts only while `seen` has the id with that expiry, because release
 * 0.6 changes `seen` alone.
 *
 * ARGV: two values for each message. The first joins its class, delay, `once` and digest (`n0`, `u500remembered77`), and the
 * second is the message.
 * @returns a character for each: `s` (stored), `d` (duplicate), `r` (reused) or `f` (full).
 */
export const publishScript: string = `${prelude}
local DIGESTS = KEYS[#KEYS]
local count = #ARGV / 2
local settings = call('HMGET', SETTINGS, 'lengthMax', 'retainMs')
local length = call('LLEN', READY) + call('LLEN', URGENT) + call('ZCARD', BLOCKED)
if length >= tonumber(settings[1] or 1000000) then return string.rep('f', count) end

local rememberedUntil = string.format('%.0f', now + tonumber(settings[2] or 600000))
local hasNewIds = false

-- Deduplicates by id, and returns the message's answer.
local function remember(id, digest)
  -- A call forgets up to ten expired ids and adds one at most, so expired ids cannot pile up.
  local expired = call('ZRANGEBYSCORE', SEEN, '-inf', now, 'LIMIT', 0, 10)
  if #expired > 0 then
    call('ZREM', SEEN, unpack(expired))
    call('HDEL', DIGESTS, unpack(expired))
  end

  local seenUntil = tonumber(call('ZSCORE', SEEN, id) or 0)
  if seenUntil <= now then
    call('ZADD', SEEN, rememberedUntil, id)
    call('HSET', DIGESTS, id, rememberedUntil .. ':' .. digest)
    hasNewIds = true
    return 's'
  end

  -- The id is known. It is reused only if two comparable digests differ: those that agree above their lowest 32 bits.
  local knownUntil, knownDigest = string.match(call('HGET', DIGESTS, id) or '', '^(%d+):(%d+)$')
  local hasBothDigests = digest ~= '' and tonumber(knownUntil or 0) == seenUntil
  if not hasBothDigests or knownDigest == digest then return 'd' end
  local isComparable = math.floor(knownDigest / 2 ^ 32) == math.floor(digest / 2 ^ 32)
  return isComparable and 'r' or 'd'
end

-- 1. Read which messages already wait under each id, and reserve a number for each token.
local ids, keys, waitingTokens = {}, {}, {}
for i = 1, count do ids[i], keys[i] = idAndKey(ARGV[2 * i]) end
for i, tokens in ipairs(call('HMGET', IDS, unpack(ids))) do waitingTokens[ids[i]] = tokens or '' end
local numberBefore = call('INCRBY', COUNTER, count) - count
local time = string.format('%013d', now)

-- 2. Decide the answer and the place of each message. The usual writes are only collected here.
local answers, messages, ready, urgent, changedIds = {}, {}, {}, {}, {}
local isDueSooner = false
for i = 1, count do
  local id, key, options, message = ids[i], keys[i], ARGV[2 * i - 1], ARGV[2 * i]
  local class, delayMs, once, digest = 'n', 0, '', ''
  if options ~= 'n0' then class, delayMs, once, digest = string.match(options, '^(.)(%d+)(%D*)(%d*)$') end
  local token = string.format('%012x', numberBefore + i) .. class .. time

  if once == 'remembered' then
    answers[i] = remember(id, digest)
  elseif once == 'while-waiting' and waitingTokens[id] ~= '' then
    answers[i] = 'd'
  else
    answers[i] = 's'
  end

  if answers[i] == 's' then
    messages[#messages + 1] = token
    messages[#messages + 1] = message
    local keyState = key ~= '' and call('HGET', ORDER, key)
    if keyState and keyState ~= 'open' then
      -- The state is "parked:reason".
      deadLetter(token, id, key, string.sub(keyState, 8))
    else
      waitingTokens[id] = waitingTokens[id] .. token
      changedIds[id] = true
      if keyState == 'open' then
        call('ZADD', BLOCKED, 0, key .. '\\0' .. token)
      elseif tonumber(delayMs) > 0 then
        local due = now + tonumber(delayMs)
        call('HSET', MARKS, token, '0:' .. due)
        call('ZADD', DELAYED, due, token)
        -- If it is the next to fall due, an idle consumer must poll sooner than it had planned.
        if call('ZRANGE', DELAYED, 0, 0)[1] == token then isDueSooner = true end
      else
        if key ~= '' then call('HSET', ORDER, key, 'open') end
        local list = class == 'u' and urgent or ready
        list[#list + 1] = token
      end
    end
  end
end

-- 3. Write what was collected, with one command for each key.
if #messages > 0 then call('HSET', MESSAGES, unpack(messages)) end
if #ready > 0 then call('RPUSH', READY, unpack(ready)) end
if #urgent > 0 then call('RPUSH', URGENT, unpack(urgent)) end
local idFields = {}
for id in pairs(changedIds) do
  idFields[#idFields + 1] = id
  idFields[#idFields + 1] = waitingTokens[id]
end
if #idFields > 0 then setAll(IDS, length, idFields) end
if isDueSooner or #ready + #urgent > 0 then wake() end

-- 4. Release 0.6 removes an id without its digest. A random sample finds such digests over time.
if hasNewIds and call('HLEN', DIGESTS) > call('ZCARD', SEEN) then
  for _, id in ipairs(call('HRANDFIELD', DIGESTS, 10)) do
    if not call('ZSCORE', SEEN, id) then call('HDEL', DIGESTS, id) end
  end
end
return table.concat(answers)`
