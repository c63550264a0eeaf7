/**
 * Helpers that the transfers of queues and logs share on Redis.
 */
import type { LogEntry } from '../../../core/ports/log-store.ts'
import type { RedisConnection } from '../client.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'
import { decodeMessage } from '../queue/message.ts'

/** The rest of each key that begins with `head`, from all primaries. A key may be listed twice. */
export async function scanKeySuffixes(
  connection: RedisConnection,
  head: string,
): Promise<string[]> {
  const prefix = connection.keyPrefix + head
  const suffixes: string[] = []
  for (const primary of await connection.primaries()) {
    let cursor = '0'
    do {
      const scan = ['SCAN', cursor, 'MATCH', `${escapeGlob(prefix)}*`, 'COUNT', 10_000]
      const [next, keys] = (await primary.command(...scan)) as [string, string[]]
      for (const key of keys) suffixes.push(key.slice(prefix.length))
      cursor = next
    } while (cursor !== '0')
  }
  return suffixes
}

export function parseEntry(stored: string): LogEntry & { readonly publishedAtMs: number } {
  const { message, publishedAtMs } = decodeMessage(stored)
  const { id, body, headers = {}, key } = message
  const hasHeaders = Object.keys(headers).length > 0
  return { id, body, ...(hasHeaders && { headers }), ...(key && { key }), publishedAtMs }
}
