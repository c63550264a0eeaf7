/**
 * The permissions that the driver needs from an ACL user, and a check for them. Redis does not roll back a script that is
 * denied a command halfway, so missing permissions are reported at startup.
 */

import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { isCommandDisabled, isDenied } from './errors.ts'

/** The commands that the stores use, indexed by the number of arguments that the check passes. */
const commandsByArity: readonly string[] = [
  'time ping',
  'get del unlink exists pttl incr llen lpop hlen hgetall zcard mget subscribe',
  'set expire pexpire incrby lindex lpos lpush rpush hget hmget hdel hrandfield zscore zmscore zrank zrem blpop publish',
  'lrange lrem hset hsetnx hincrby zadd zcount zlexcount zrange zrangebyscore zrangebylex zremrangebyscore zremrangebylex xrange xrevrange xtrim',
  'xadd',
]

/** ARGV: the commands as JSON, then three keys and the channels. Redis 6 cannot check commands and keys. */
const checkScript = `
local commands, keys, channels = {}, {}, {}
local function may(...)
  local isValid, isAllowed = pcall(redis.acl_check_cmd, ...)
  return not isValid or isAllowed
end
for at = 2, 4 do
  if not may('set', ARGV[at], '') then keys[#keys + 1] = ARGV[at] end
end
for at = 5, #ARGV do
  if type(redis.pcall('PUBLISH', ARGV[at], '')) == 'table' then channels[#channels + 1] = ARGV[at] end
end
for count, names in ipairs(cjson.decode(ARGV[1])) do
  for name in string.gmatch(#keys == 0 and names or '', '%S+') do
    local isChannel = name == 'subscribe' or name == 'publish'
    local word = isChannel and ARGV[5] or ARGV[2]
    if not (isChannel and #channels > 0) and not may(name, unpack({ word, word, word, word }, 1, count - 1)) then
      commands[#commands + 1] = name
    end
  end
end
return { commands, keys, channels }`

/** The patterns of keys without a prefix, and of channels. */
const aclPatterns = (namespace: string): readonly string[] => [
  'holdfast:*',
  '{holdfast:*',
  `{${namespace}:*`,
]

/** The rules for `ACL SETUSER` that let a user do all that the driver does in one namespace. */
export function minimalAclRules(namespace: string, keyPrefix = ''): readonly string[] {
  const patterns = aclPatterns(namespace)
  return [
    ...patterns.map((pattern) => `~${keyPrefix}${pattern}`),
    ...patterns.map((pattern) => `&${pattern}`),
    '+@read',
    '+@write',
    '+@pubsub',
    '+@connection',
    '-@dangerous',
    '+eval',
    '+evalsha',
    '+time',
    '+info',
    '+cluster|slots',
  ]
}

/** The check has no side effects, because no process listens on the channels that it publishes to. */
export async function permissionFindings(
  server: RedisConnection,
  namespace: string,
  keyPrefix: string,
): Promise<readonly ServerFinding[]> {
  const scope = scopeOf(namespace, '')
  const keys = [`holdfast:lease:{${scope}}`, `{holdfast:records:${scope}}`, `{${namespace}:queue:}`]
  const channels = ['holdfast:wake:', `{holdfast:records:${scope}}`, `{${namespace}:log:}:changes`]
  const values = [
    JSON.stringify(commandsByArity),
    ...keys.map((key) => keyPrefix + key),
    ...channels,
  ]
  const denied = (await server.script(checkScript, [], values).catch((error: unknown) => {
    // Some proxies refuse a script without keys.
    if (isDenied(error) || !isCommandDisabled(error)) throw error
  })) as readonly (readonly string[])[] | undefined
  if (denied === undefined) {
    const breaks =
      'the server refused the check of its rights, so a missing one shows only when it is needed'
    const change = `make sure that it has ${minimalAclRules(namespace, keyPrefix).join(' ')}`
    return [{ setting: 'the ACL user', found: 'unknown', severity: 'warning', breaks, change }]
  }
  const [deniedCommands = [], deniedKeys = [], deniedChannels = []] = denied
  const describeFix = (sign: string): string =>
    `add ${minimalAclRules(namespace, keyPrefix)
      .filter((rule) => rule.startsWith(sign))
      .join(' ')} to the user (ACL SETUSER)`
  const findings: ServerFinding[] = []
  if (deniedKeys.length > 0) {
    findings.push({
      setting: 'the ACL user',
      found: 'denied some keys',
      severity: 'error',
      breaks: `features that use keys like ${deniedKeys.join(' and ')} fail`,
      change: describeFix('~'),
    })
  }
  if (deniedCommands.length > 0) {
    findings.push({
      setting: 'the ACL user',
      found: 'denied some commands',
      severity: 'error',
      breaks: 'a script that needs one fails halfway, and Redis keeps what it had written',
      change: `add +${deniedCommands.join(' +')} to the user (ACL SETUSER)`,
    })
  }
  if (deniedChannels.length > 0) {
    findings.push({
      setting: 'the ACL user',
      found: 'denied pub/sub channels',
      severity: 'warning',
      breaks:
        'topics, locks, discovery, sagas and caches notice changes only by polling, up to a minute later',
      change: `${describeFix('&')}, with +@pubsub`,
    })
  }
  if (findings.length > 0) return findings
  return [{ setting: 'the ACL user', found: 'sufficient', severity: 'ok' }]
}
