/**
 * Message codec: `holdfast1 `, one line of JSON, then the body as it is. Headers of NATS cannot hold a line break, and
 * only the client's package can make them. A message of another program is all body.
 */
import type { LogEntry } from '../../ports/log-store.ts'
import type { StreamMessage } from './streams.ts'

export interface Envelope {
  readonly message: LogEntry
  /** Wall time of the first sender. */
  readonly publishedAtMs: number
  /** Attempts before this copy was made. */
  readonly attempts: number
  /** Of a delayed copy, counted from when it was stored. */
  readonly delayMs?: number
  /** Of a dead letter. */
  readonly reason?: string
}

const mark = 'holdfast1 '
const decoder = new TextDecoder()

export function encodeEnvelope({ message, ...rest }: Envelope): string {
  const { id, key, headers, body } = message
  return `${mark}${JSON.stringify({ id, key, headers, ...rest })}\n${body}`
}

export function decodeEnvelope({ data, sequence, storedAtMs }: StreamMessage): Envelope {
  const text = decoder.decode(data)
  const end = text.startsWith(mark) ? text.indexOf('\n') : -1
  const head = end < 0 ? undefined : headOf(text.slice(mark.length, end))
  if (head === undefined) {
    const message = { id: `nats-${storedAtMs}-${sequence}`, body: text }
    return { message, publishedAtMs: storedAtMs, attempts: 0 }
  }
  const { id, key, headers, ...rest } = head
  const body = text.slice(end + 1)
  return { ...rest, message: { id, ...(key && { key }), body, ...(headers && { headers }) } }
}

function headOf(line: string): (Omit<Envelope, 'message'> & Omit<LogEntry, 'body'>) | undefined {
  try {
    const head = JSON.parse(line)
    return typeof head.id === 'string' && Number.isInteger(head.attempts) ? head : undefined
  } catch {
    return undefined
  }
}
