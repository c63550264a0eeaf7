/**
 * Preflight check: whether this server can keep what the stores promise, and whether its data has our format. What
 * cannot work is refused here by name, before a lock vanishes or a message is lost.
 */
import {
  ConfigurationError,
  FormatTooNewError,
  type HoldfastError,
  UnavailableError,
} from '../../../errors.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { type ClusterConnection, primariesOf } from '../cluster/connection.ts'

/** Of the oldest server that the scripts run on. Valkey tells the version of Redis that it is like. */
const versionMin = [6, 2] as const

/** Of keys and values. Raised only when processes of the version before can no longer work with them. */
const redisFormat = 1

/** What is wrong with the server, and what to do. @param info the answer to `INFO`. */
export function serverFault(info: string, mayEvict = false): HoldfastError | undefined {
  const facts = new Map(info.split(/\r?\n/).map((line) => line.split(/:(.*)/) as [string, string]))
  const fact = (name: string): string => facts.get(name) ?? ''
  const [major = 0, minor = 0] = fact('redis_version').split('.').map(Number)
  if (major > 0 && (major < versionMin[0] || (major === versionMin[0] && minor < versionMin[1]))) {
    return new ConfigurationError(
      `this Redis is version ${fact('redis_version')}; expected ${versionMin.join('.')} or newer: upgrade the server`,
    )
  }
  if (fact('role') === 'slave') {
    // In a failover the same address may lead to a primary in a moment.
    if (fact('master_link_status') !== 'up') {
      return new UnavailableError(
        'this Redis is a replica whose primary is gone; it takes no writes yet',
      )
    }
    return new ConfigurationError(
      `this Redis is a replica, which takes no writes: name its primary, ${fact('master_host')}:${fact('master_port')}, ` +
        'or give redis() a client that asks the Sentinels',
    )
  }
  const policy = fact('maxmemory_policy')
  if (!mayEvict && Number(fact('maxmemory')) > 0 && policy !== 'noeviction' && policy !== '') {
    return new ConfigurationError(
      `this Redis deletes keys when its memory is full (\`maxmemory-policy ${policy}\`): locks and messages would vanish ` +
        'without an error. Set `maxmemory-policy noeviction`, and keep caches on another server',
    )
  }
  return undefined
}

const formatScript = `
local found = redis.call('GET', KEYS[1])
if found and found ~= ARGV[1] then return found end
redis.call('SET', KEYS[1], ARGV[1])
return ARGV[1]`

/**
 * Leaves a mark with the format, which also shows that the server takes writes.
 * @param mayEvict the server keeps nothing but caches.
 * @throws {ConfigurationError} names the setting and what to do. @throws {FormatTooNewError} @throws {UnavailableError}
 */
export async function checkServer(
  connection: RedisConnection | ClusterConnection,
  namespace: string,
  mayEvict = false,
): Promise<void> {
  for (const primary of await primariesOf(connection)) {
    const fault = serverFault(await infoOf(primary), mayEvict)
    if (fault) throw fault
  }
  const key = `{holdfast:format:${scopeOf(namespace, '')}}`
  const found = Number(await connection.script(formatScript, [key], [redisFormat]))
  if (found === redisFormat) return
  const details = { found, expected: redisFormat }
  const is = `the data of "${namespace}" in this Redis has format ${found}`
  if (found > redisFormat) {
    throw new FormatTooNewError(
      `${is}, of a newer version; this one reads format ${redisFormat}. Nothing was changed: upgrade this process`,
      { details },
    )
  }
  throw new ConfigurationError(
    `${is}, of an older version, which this one does not read. Nothing was changed: finish its work on the older ` +
      'version, or use another namespace',
    { details },
  )
}

/** Some users may not ask; then the server is taken as it is. */
async function infoOf(connection: RedisConnection): Promise<string> {
  try {
    return String(await connection.command('INFO'))
  } catch (error) {
    if (String((error as Error).cause).includes('NOPERM')) return ''
    throw error
  }
}
