/**
 * Deletes keys by pattern, on every primary. A scan needs no index of the keys, which would cost each write and could be evicted.
 */
import type { RedisConnection } from '../client.ts'

const UNLINK = `redis.call('UNLINK', unpack(KEYS))`

/** @param template a key without the client's prefix. Only its last `*` is a wildcard. */
export async function deleteMatching(connection: RedisConnection, template: string): Promise<void> {
  const { isCluster, keyPrefix } = connection
  const pattern = (keyPrefix + template).replaceAll(/[*?[\]\\](?=.*\*)/gs, '\\$&')
  const unlink = (keys: readonly string[]) => connection.script(UNLINK, keys, [])
  for (const primary of await connection.primaries()) {
    let cursor = '0'
    do {
      const reply = await primary.command('SCAN', cursor, 'MATCH', pattern, 'COUNT', 1_000)
      const [next, found] = reply as [string, string[]]
      const keys = found.map((key) => key.slice(keyPrefix.length))
      if (isCluster) await Promise.all(keys.map((key) => unlink([key])))
      else if (keys.length > 0) await unlink(keys)
      cursor = String(next)
    } while (cursor !== '0')
  }
}
