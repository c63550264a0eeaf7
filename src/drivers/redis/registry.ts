/**
 * `Registry` on Redis. One script implements all operations, and publishes changes to watchers.
 */
import type { Registry, RegistryCapabilities } from '../../core/ports/registry.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { scopeOf } from '../shared/names.ts'
import { createRegistry, type RegistryEngine } from '../shared/registry-store.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import type { RedisConnection } from './client.ts'
import { allowOom } from './server/out-of-memory.ts'

// The Lua script for the registry in Redis. All keys of a namespace share one slot, and every key is declared.
//
// - `sessions` (sorted set): incarnation → expiry time, in ms since 1970.
// - `entries` (hash): key → the incarnation, a space and the value.
// - `names` (sorted set): all keys with score 0, for prefix queries.
// - `owned` (sorted set): "incarnation key" with score 0, which lists the keys of each session.
// - `last`: the last incarnation.
//
// Every call removes up to 100 expired sessions, and notifies watchers if entries have changed.

const registryKeys: readonly string[] = ['sessions', 'entries', 'names', 'owned', 'last']

/**
 * ARGV: operation, incarnation, key or prefix, value or time to live, channel. `open` returns the incarnation, and `list` the
 * entries. The others return 1 if they took effect and otherwise 0, except that all but `close` return -1 if the session is over.
 */
const registryScript: string = allowOom(`
local sessions, entries, names, owned, last = unpack(KEYS)
local operation, id, key, value, channel = unpack(ARGV)
local call = redis.call
local time = call('TIME')
local ms = time[1] * 1000 + math.floor(time[2] / 1000)
local changed = false

local function removeEntry(one)
  call('HDEL', entries, one)
  call('ZREM', names, one)
end

-- Removes a session with its entries. Returns 1 if it existed.
local function removeSession(session)
  -- "!" is the character after the space, so this range has the members that begin with the incarnation and a space.
  local from, to = '[' .. session .. ' ', '(' .. session .. '!'
  for _, one in ipairs(call('ZRANGEBYLEX', owned, from, to)) do
    removeEntry(string.sub(one, #session + 2))
    changed = true
  end
  call('ZREMRANGEBYLEX', owned, from, to)
  return call('ZREM', sessions, session)
end
for _, dead in ipairs(call('ZRANGEBYSCORE', sessions, '-inf', ms, 'LIMIT', 0, 100)) do removeSession(dead) end

local function isAlive(session)
  local ends = call('ZSCORE', sessions, session)
  return ends and tonumber(ends) > ms
end
local function ownerOf(one) return string.match(call('HGET', entries, one) or '', '^%d+') end

local answer = 0
if operation == 'open' then
  -- Incarnations follow the clock, so they still grow after the server has lost its data.
  answer = string.format('%.0f', math.max(ms * 1024, (tonumber(call('GET', last)) or 0) + 1))
  call('SET', last, answer)
  call('ZADD', sessions, ms + value, answer)
elseif operation == 'list' then
  answer = {}
  local from = key == '' and '-' or '[' .. key
  local to = key == '' and '+' or '(' .. key .. '\\255'
  for _, one in ipairs(call('ZRANGEBYLEX', names, from, to, 'LIMIT', 0, 10000)) do
    answer[#answer + 1] = { one, call('HGET', entries, one) }
  end
elseif operation == 'close' then
  answer = removeSession(id)
elseif not isAlive(id) then
  answer = -1
elseif operation == 'keep' then
  call('ZADD', sessions, 'GT', ms + value, id)
  answer = 1
elseif operation == 'register' then
  -- A key is taken over from an expired session that the sweep above has not reached yet.
  local before = ownerOf(key)
  if not before or before == id or not isAlive(before) then
    if before then call('ZREM', owned, before .. ' ' .. key) end
    call('HSET', entries, key, id .. ' ' .. value)
    call('ZADD', names, 0, key)
    call('ZADD', owned, 0, id .. ' ' .. key)
    changed = true
    answer = 1
  end
elseif ownerOf(key) == id then -- deregister
  removeEntry(key)
  call('ZREM', owned, id .. ' ' .. key)
  changed = true
  answer = 1
end
if changed then redis.pcall('PUBLISH', channel, '') end
return answer`)

const pollEveryMs = 2_000

const capabilities: RegistryCapabilities = {
  ttlMinMs: 100,
  noticeMs: pollEveryMs + 500,
  consistency: 'CP',
  notes:
    'Changes are published; a session that ended is found by the next poll. A failover can bring back entries or ' +
    'lose them: their sessions find out with the next heartbeat.',
}

export interface RedisRegistryOptions {
  readonly namespace: string
  readonly runtime: Runtime
}

export function redisRegistry(
  connection: RedisConnection,
  { namespace, runtime }: RedisRegistryOptions,
): Registry {
  const hashTag = `{holdfast:registry:${scopeOf(namespace, '')}}`
  const keys = registryKeys.map((part) => `${hashTag}:${part}`)
  const runScript = (
    operation: 'open' | 'list' | 'close' | 'keep' | 'register' | 'deregister',
    id: string,
    key: string,
    value: string | number,
  ): Promise<unknown> =>
    connection.script(registryScript, keys, [operation, id, key, value, hashTag])

  const calls: RegistryEngine = {
    open: async (ttlMs) => BigInt(String(await runScript('open', '', '', ttlMs))),
    keepAlive: async (session, ttlMs) => (await runScript('keep', `${session}`, '', ttlMs)) === 1,
    async register(session, key, value) {
      const reply = await runScript('register', `${session}`, key, value)
      if (reply === -1) return 'over'
      return reply === 1 ? 'registered' : 'taken'
    },
    deregister: async (session, key) =>
      (await runScript('deregister', `${session}`, key, '')) === 1,
    async close(session) {
      await runScript('close', `${session}`, '', '')
    },
    async list(prefix) {
      const rows = (await runScript('list', '', prefix, '')) as readonly [string, string][]
      return rows.map(([key, stored]) => {
        const spaceIndex = stored.indexOf(' ')
        const incarnation = BigInt(stored.slice(0, spaceIndex))
        return { key, value: stored.slice(spaceIndex + 1), incarnation }
      })
    },
    subscribe: (onChange) =>
      subscribeWithRetry(runtime.timers, onChange, (notify) =>
        connection.subscribe(hashTag, { message: notify, missed: notify }),
      ),
  }
  return createRegistry(runtime, calls, capabilities, pollEveryMs, connection.outages)
}
