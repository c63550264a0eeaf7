/**
 * Pages through the keys of all primaries, for `holdfast move`.
 */
import type { TransferPage } from '../../../core/ports/transfer/collection.ts'
import type { RedisConnection } from '../client.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'

/** @returns keys without the prefix. A key may come twice. */
export async function scanPage(
  connection: RedisConnection,
  pattern: string,
  after = '0/0',
): Promise<TransferPage<string>> {
  const { keyPrefix } = connection
  const [index, cursor = '0'] = after.split('/')
  const [primary, ...remainingPrimaries] = (await connection.primaries()).slice(Number(index))
  if (!primary) return { items: [] }
  const scan = ['SCAN', cursor, 'MATCH', escapeGlob(keyPrefix) + pattern, 'COUNT', 5_000]
  const [next, keys] = (await primary.command(...scan)) as [string, string[]]
  const items = keys.map((key) => key.slice(keyPrefix.length))
  if (next !== '0') return { items, next: `${index}/${next}` }
  return { items, next: remainingPrimaries.length === 0 ? undefined : `${Number(index) + 1}/0` }
}

export async function* scanKeys(
  connection: RedisConnection,
  pattern: string,
): AsyncIterable<readonly string[]> {
  let after: string | undefined
  do {
    const { items, next } = await scanPage(connection, pattern, after)
    yield items
    after = next
  } while (after !== undefined)
}
