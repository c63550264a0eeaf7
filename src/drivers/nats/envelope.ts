/**
 * The two wire formats. Both are read everywhere.
 *
 * - Envelope: `holdfast1 `, one line of JSON, then the body as text.
 * - Plain: the body's bytes, with headers of NATS and the id in `Nats-Msg-Id`, as other programs write and read.
 *   `Holdfast-Envelope` holds as JSON what headers cannot, and the state of a retry or a dead letter.
 *
 * The id and key of a plain message are headers of NATS where they fit, and otherwise go into `Holdfast-Envelope`,
 * whose fields win when both are present. A message of another program may have no id, and then gets one from its time
 * and sequence, which is the same at each delivery. Both formats are stored, and other releases read them.
 */
import { bytesOfText, textOfBytes } from '../../core/ports/data/byte-text.ts'
import type { LogEntry } from '../../core/ports/log-store.ts'
import { fitsHeader, type HeaderPairs, isServerHeader, subjectHeader } from './headers.ts'
import type { StreamMessage, WireMessage } from './streams.ts'

export interface Envelope {
  readonly message: LogEntry
  /** Wall time of the first sender. */
  readonly publishedAtMs: number
  /** Attempts before this copy was made. */
  readonly attempts: number
  /** The delay of a delayed copy, counted from when it was stored. */
  readonly delayMs?: number | undefined
  /** Why the message was dead-lettered. */
  readonly reason?: string | undefined
  /** The headers as they arrived. `message` has those of one name joined. */
  readonly pairs?: HeaderPairs | undefined
}

type Metadata = Partial<Omit<Envelope, 'message' | 'pairs'> & Omit<LogEntry, 'body'>>

const prefix = 'holdfast1 '
const prefixBytes = new TextEncoder().encode(prefix)
const idHeader = 'Nats-Msg-Id'
const keyHeader = 'Holdfast-Key'
const metadataHeader = 'Holdfast-Envelope'
const decoder = new TextDecoder()

export function encodeEnvelope(envelope: Envelope): WireMessage {
  const { message, publishedAtMs, attempts, delayMs, reason } = envelope
  const { id, key, headers, body } = message
  const metadata = { id, key, headers, publishedAtMs, attempts, delayMs, reason }
  return { data: `${prefix}${JSON.stringify(metadata)}\n${body}` }
}

/** @param isDeduplicated `false`: the stream must store it even if it has seen the id. */
export function encodePlain(envelope: Envelope, isDeduplicated = true): WireMessage {
  const { message, pairs, publishedAtMs, attempts, delayMs, reason } = envelope
  const { id, key, body } = message
  const headers: [string, string][] = []
  const unfit: [string, string][] = []
  for (const [name, value] of Object.entries(message.headers ?? {})) {
    const isReserved = isServerHeader(name) || name === keyHeader || name === metadataHeader
    if (isReserved || !fitsHeader(name, value)) {
      unfit.push([name, value])
      continue
    }
    // A name that arrived several times keeps its separate values.
    const arrived = pairs?.filter(([other]) => other === name) ?? []
    if (arrived.length <= 1) headers.push([name, value])
    else for (const [, text] of arrived) headers.push([name, text])
  }
  const hasId = isDeduplicated && fitsHeader(idHeader, id)
  const hasKey = key !== undefined && fitsHeader(keyHeader, key)
  if (hasId) headers.push([idHeader, id])
  if (hasKey) headers.push([keyHeader, key])
  const isCopy = attempts > 0 || !isDeduplicated
  const metadata = JSON.stringify({
    id: hasId ? undefined : id,
    key: hasKey ? undefined : key,
    headers: unfit.length > 0 ? Object.fromEntries(unfit) : undefined,
    ...(isCopy && { attempts, publishedAtMs }),
    delayMs,
    reason,
  })
  if (metadata !== '{}') headers.push([metadataHeader, metadata])
  return { data: bytesOfText(body), headers }
}

export function decodeEnvelope(stored: StreamMessage): Envelope {
  const { data, headers } = stored
  // An envelope can have headers too, from an instrumented connection or a sourced stream.
  const isPlain = headers.some(([name]) => name === idHeader || name === metadataHeader)
  const hasPrefix = !isPlain && prefixBytes.every((byte, index) => data[index] === byte)
  if (!hasPrefix) return decodePlain(stored)
  const text = decoder.decode(data)
  const end = text.indexOf('\n')
  const metadata = end < 0 ? undefined : parseMetadata(text.slice(prefix.length, end))
  // The body of another program may happen to begin with the prefix.
  if (metadata?.id === undefined || metadata.attempts === undefined) return decodePlain(stored)
  return toEnvelope(stored, metadata, text.slice(end + 1))
}

/** For a message of an existing stream, whose subjects can differ. */
export function decodeWithSubject(stored: StreamMessage): Envelope {
  const envelope = decodeEnvelope(stored)
  const headers = { ...envelope.message.headers, [subjectHeader]: stored.subject }
  return { ...envelope, message: { ...envelope.message, headers } }
}

function decodePlain(stored: StreamMessage): Envelope {
  const joined = new Map<string, string>()
  for (const [name, value] of stored.headers) {
    const before = joined.get(name)
    joined.set(name, before === undefined ? value : `${before}, ${value}`)
  }
  function take(name: string): string | undefined {
    const value = joined.get(name)
    joined.delete(name)
    return value
  }
  for (const [name, value] of joined) {
    if (value.includes('\0')) joined.set(name, textOfBytes(bytesOfText(value)))
  }
  const id = take(idHeader)
  const key = take(keyHeader)
  const line = take(metadataHeader)
  const metadata = (line === undefined ? undefined : parseMetadata(line)) ?? {}
  const headers = { ...Object.fromEntries(joined), ...metadata.headers }
  const merged = {
    ...(id && { id }),
    ...(key && { key }),
    ...metadata,
    ...(Object.keys(headers).length > 0 && { headers }),
  }
  return { ...toEnvelope(stored, merged, textOfBytes(stored.data)), pairs: stored.headers }
}

function toEnvelope(
  { sequence, storedAtMs }: StreamMessage,
  metadata: Metadata,
  body: string,
): Envelope {
  const { id = `nats-${storedAtMs}-${sequence}`, key, headers } = metadata
  const { publishedAtMs = storedAtMs, attempts = 0, delayMs, reason } = metadata
  const message = { id, ...(key && { key }), body, ...(headers && { headers }) }
  return { message, publishedAtMs, attempts, delayMs, reason }
}

const isText = (value: unknown): boolean => value === undefined || typeof value === 'string'
const isAmount = (value: unknown): boolean =>
  value === undefined || (typeof value === 'number' && value >= 0 && Number.isFinite(value))

/** @returns `undefined` if the line is not valid Holdfast metadata. */
function parseMetadata(line: string): Metadata | undefined {
  try {
    const metadata = JSON.parse(line)
    const { id, key, reason, headers = {}, attempts, publishedAtMs, delayMs } = metadata
    const isValid =
      typeof metadata === 'object' &&
      typeof headers === 'object' &&
      [id, key, reason, ...Object.values(headers)].every(isText) &&
      [attempts, publishedAtMs, delayMs].every(isAmount)
    return isValid ? metadata : undefined
  } catch {
    return undefined
  }
}
