/**
 * The stored form of a message: `id NUL key NUL head NUL body`. Scripts read id and key; the head is JSON
 * of headers and the sender's time, and no script touches the body.
 */
import type { QueueMessage } from '../../../core/ports/queue-store.ts'

export interface StoredMessage {
  readonly message: QueueMessage
  readonly publishedAtMs: number
}

export function encodeMessage(message: QueueMessage, publishedAtMs: number): string {
  const { id, key = '', headers, body } = message
  return `${id}\0${key}\0[${publishedAtMs},${headers ? JSON.stringify(headers) : null}]\0${body}`
}

/** V8 keeps a whole string alive for a slice of it, and readers remember ids and keys long after the body. */
const detach = (slice: string, whole: string): string =>
  whole.length > 1_000 ? (JSON.parse(JSON.stringify(slice)) as string) : slice

export function decodeMessage(stored: string): StoredMessage {
  const [id = '', key = '', head = '[0]', body = ''] = stored.split('\0')
  const [publishedAtMs, headers] = JSON.parse(head) as [number, Record<string, string> | null]
  const message = {
    id: detach(id, stored),
    body,
    ...(headers ? { headers } : {}),
    ...(key === '' ? {} : { key: detach(key, stored) }),
  }
  return { message, publishedAtMs }
}
