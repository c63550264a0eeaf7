/**
 * Moves the keys that release 0.2 stored without the client's `keyPrefix`. Keys move one at a time, so no process may use the
 * namespace meanwhile. The move waits until all keys have been idle for a while. It then raises the old format marker, so that
 * no release starts on the old keys afterwards. It is safe to interrupt and to repeat.
 */
import { ConfigurationError, StoreBusyError } from '../../../core/errors/errors.ts'
import type { MigrationTarget } from '../../../core/runtime/migrations/migrator.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { hashTagOf } from '../cluster/slots.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { markerKeys, readPlacement, redisFormat, withKeyPrefix } from './markers.ts'

const migrationName = 'key-prefix'
/** Every running process touches a key more often than this. */
const idleSecondsMin = 7

/** `OBJECT` fails under an LFU policy, which only a server for caches has. */
const idleScript = `
local seconds = redis.pcall('OBJECT', 'IDLETIME', KEYS[1])
return type(seconds) == 'number' and seconds or ${idleSecondsMin}`
const renameScript = allowOom(`
if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('RENAME', KEYS[1], KEYS[2]) end`)
const setMarkersScript = allowOom(`
redis.call('SET', KEYS[1], ARGV[1])
redis.call('SET', KEYS[2], ARGV[2])`)

/** Escapes text for the pattern of `SCAN`. */
export const escapeGlob = (text: string): string => text.replaceAll(/[*?[\]\\]/g, '\\$&')

/** Whether a key without a prefix holds data of the namespace. Redlock has masters of its own, and no prefix. */
export function isNamespaceKey(namespace: string, key: string): boolean {
  const [head = ''] =
    /^\{holdfast:(?!format:)[a-z]+(-\d+)?:|^holdfast:(lease|cache|confirmed):\{?/.exec(key) ?? []
  if (head !== '' && key.startsWith(scopeOf(namespace, ''), head.length)) return true
  return ['queue:', 'log:', 'rates}:'].some((kind) => key.startsWith(`{${namespace}:${kind}`))
}

async function* scanNamespaceKeys(
  connection: RedisConnection,
  namespace: string,
): AsyncGenerator<string[]> {
  for (const primary of await connection.primaries()) {
    let cursor = '0'
    do {
      const scan = ['SCAN', cursor, 'MATCH', `*${escapeGlob(namespace)}:*`, 'COUNT', 1_000]
      const [next, keys] = (await primary.command(...scan)) as [string, string[]]
      cursor = next
      const canMove = (key: string) => !connection.isCluster || hashTagOf(key) !== undefined
      yield keys.filter((key) => isNamespaceKey(namespace, key) && canMove(key))
    } while (cursor !== '0')
  }
}

async function requireUnused(connection: RedisConnection, namespace: string): Promise<void> {
  for await (const keys of scanNamespaceKeys(connection, namespace)) {
    const idle = await Promise.all(keys.map((key) => connection.script(idleScript, [key], [])))
    if (idle.every((seconds) => Number(seconds) >= idleSecondsMin)) continue
    throw new StoreBusyError(
      `"${namespace}" was used in the last ${idleSecondsMin} s; stop all its processes, so that its keys can be moved`,
    )
  }
}

/**
 * Adds the move to the migrations of `holdfast migrate`.
 * @param connection a connection without a key prefix.
 */
export function withPrefixMove(
  target: MigrationTarget,
  connection: RedisConnection,
  { namespace, keyPrefix }: { readonly namespace: string; readonly keyPrefix: string },
): MigrationTarget {
  const readState = async () => (await readPlacement(connection, namespace, keyPrefix)).state
  const setMarkers = (via: RedisConnection, format: number, prefixState: string) =>
    via.script(setMarkersScript, markerKeys(namespace), [format, prefixState])

  async function move(): Promise<void> {
    if (connection.isCluster && keyPrefix.includes('{')) {
      throw new ConfigurationError(
        `the keyPrefix "${keyPrefix}" has a hash tag, and a Redis Cluster cannot rename keys into another slot`,
      )
    }
    if ((await readState()) === 'unprefixed') await requireUnused(connection, namespace)
    await setMarkers(connection, redisFormat + 1, `moving ${keyPrefix}`)
    // A scan can miss keys whose slot is migrating, so it is repeated until it finds none.
    for (let moved = 1; moved > 0;) {
      moved = 0
      for await (const keys of scanNamespaceKeys(connection, namespace)) {
        moved += keys.length
        await Promise.all(
          keys.map((key) => connection.script(renameScript, [key, keyPrefix + key], [])),
        )
      }
    }
    await setMarkers(withKeyPrefix(connection, keyPrefix), redisFormat, 'new')
    await setMarkers(connection, redisFormat + 1, `moved ${keyPrefix}`)
  }

  return {
    ...target,
    async pending() {
      const currentState = await readState()
      if (currentState === 'moving') return [migrationName]
      return [
        ...(await target.pending()),
        ...(currentState === 'unprefixed' ? [migrationName] : []),
      ]
    },
    apply: (migration) => (migration === migrationName ? move() : target.apply(migration)),
  }
}
