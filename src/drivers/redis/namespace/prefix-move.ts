/**
 * Moves the keys that release 0.2 stored without the client's `keyPrefix`. Keys move one at a time, so no process may use the
 * namespace meanwhile. The move waits until all keys have been idle for a while. It then raises the old format marker, so that
 * no release starts on the old keys afterwards. It is safe to interrupt and to repeat.
 */
import { ConfigurationError, StoreBusyError } from '../../../errors.ts'
import type { MigrationTarget } from '../../../runtime/migrations/migrator.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { hashTagOf } from '../cluster/slots.ts'
import { whenFull } from '../server/when-full.ts'
import { markKeys, placementOf, redisFormat, withKeyPrefix } from './marks.ts'

const name = 'key-prefix'
/** An idle consumer, and every process of a release after 0.2, touches a key more often than this. */
const quietSeconds = 7

/** `OBJECT` fails under an LFU policy, which only a server for caches has. */
const idleScript = `
local seconds = redis.pcall('OBJECT', 'IDLETIME', KEYS[1])
return type(seconds) == 'number' and seconds or ${quietSeconds}`
const renameScript = whenFull(`
if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('RENAME', KEYS[1], KEYS[2]) end`)
const setMarksScript = whenFull(`
redis.call('SET', KEYS[1], ARGV[1])
redis.call('SET', KEYS[2], ARGV[2])`)

/** Escapes text for the pattern of `SCAN`. */
export const literal = (text: string): string => text.replaceAll(/[*?[\]\\]/g, '\\$&')

/** Whether a key without a prefix holds data of the namespace. Redlock has masters of its own, and no prefix. */
export function isKeyOf(namespace: string, key: string): boolean {
  const [head = ''] =
    /^\{holdfast:(?!format:)[a-z]+(-\d+)?:|^holdfast:(lease|cache|confirmed):\{?/.exec(key) ?? []
  if (head !== '' && key.startsWith(scopeOf(namespace, ''), head.length)) return true
  return ['queue:', 'log:', 'rates}:'].some((kind) => key.startsWith(`{${namespace}:${kind}`))
}

async function* keysOf(connection: RedisConnection, namespace: string): AsyncGenerator<string[]> {
  for (const primary of await connection.primaries()) {
    let cursor = '0'
    do {
      const scan = ['SCAN', cursor, 'MATCH', `*${literal(namespace)}:*`, 'COUNT', 1_000]
      const [next, keys] = (await primary.command(...scan)) as [string, string[]]
      cursor = next
      const canMove = (key: string) => !connection.isCluster || hashTagOf(key) !== undefined
      yield keys.filter((key) => isKeyOf(namespace, key) && canMove(key))
    } while (cursor !== '0')
  }
}

async function requireUnused(connection: RedisConnection, namespace: string): Promise<void> {
  for await (const keys of keysOf(connection, namespace)) {
    const idle = await Promise.all(keys.map((key) => connection.script(idleScript, [key], [])))
    if (idle.every((seconds) => Number(seconds) >= quietSeconds)) continue
    throw new StoreBusyError(
      `"${namespace}" was used in the last ${quietSeconds} s; stop all its processes, so that its keys can be moved`,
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
  const state = async () => (await placementOf(connection, namespace, keyPrefix)).state
  const setMarks = (on: RedisConnection, format: number, note: string) =>
    on.script(setMarksScript, markKeys(namespace), [format, note])

  async function move(): Promise<void> {
    if (connection.isCluster && keyPrefix.includes('{')) {
      throw new ConfigurationError(
        `the keyPrefix "${keyPrefix}" has a hash tag, and a Redis Cluster cannot rename keys into another slot`,
      )
    }
    if ((await state()) === 'unprefixed') await requireUnused(connection, namespace)
    await setMarks(connection, redisFormat + 1, `moving ${keyPrefix}`)
    // A scan can miss keys whose slot is migrating, so it is repeated until it finds none.
    for (let moved = 1; moved > 0; ) {
      moved = 0
      for await (const keys of keysOf(connection, namespace)) {
        moved += keys.length
        await Promise.all(
          keys.map((key) => connection.script(renameScript, [key, keyPrefix + key], [])),
        )
      }
    }
    await setMarks(withKeyPrefix(connection, keyPrefix), redisFormat, 'new')
    await setMarks(connection, redisFormat + 1, `moved ${keyPrefix}`)
  }

  return {
    ...target,
    async pending() {
      const now = await state()
      if (now === 'moving') return [name]
      return [...(await target.pending()), ...(now === 'unprefixed' ? [name] : [])]
    },
    apply: (migration) => (migration === name ? move() : target.apply(migration)),
  }
}
