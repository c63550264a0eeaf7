/**
 * Message codec. The body, the id and the headers are those of AMQP, so that other programs can send and read. The header
 * `holdfast` holds the envelope as JSON: what AMQP has no field for, and on Holdfast's own queues the headers once more.
 */

import { createHash } from 'node:crypto'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shorten } from '../../../core/errors/shorten.ts'
import { isBinary, nullBody, textOfBytes } from '../../../core/ports/data/byte-text.ts'
import { deadLetterHeaders, type QueueMessage } from '../../../core/ports/queue-store.ts'
import type { AmqpMessage, AmqpProperties } from '../client.ts'
import {
  headerMistake,
  isShort,
  type Origin,
  parseDeaths,
  senderHeaders,
  type TextHeaders,
  toBuffer,
  toProperties,
  toTextHeaders,
} from './headers.ts'

type Message = Pick<QueueMessage, 'id' | 'body' | 'headers'>

export interface EncodedMessage {
  readonly content: Uint8Array
  readonly properties: AmqpProperties
  /** It is for one of Holdfast's own queues, and is not a copy. */
  readonly isNew?: true
}

export interface Envelope {
  readonly id: string
  /** Wall time of the first sender. */
  readonly at: number
  /** Attempts before this copy was made. */
  readonly attempts?: number | undefined
  readonly headers?: TextHeaders | undefined
  /** The body is binary. Absent: it is the text of the message. */
  readonly bytes?: true | undefined
  /** Only in the copy of a message that came without an envelope. Its body and headers are read from AMQP. */
  readonly origin?: Origin | undefined
  /** Of a dead letter: the queue that it came from. */
  readonly source?: string | undefined
}

export interface ReceivedMessage {
  readonly raw: AmqpMessage
  readonly envelope: Envelope
  readonly message: Message
  /** Includes this delivery. */
  readonly attempts: number
}

/** amqplib encodes at most 64 KB of headers. */
const tableBytesMax = 56_000
const idLengthMax = 200
const looksLikeJson = /^(?:[{["]|(?:-?\d[\d.e+-]*|true|false|null)$)/

function buildProperties(body: string, headers: TextHeaders | undefined): AmqpProperties {
  const contentType = looksLikeJson.test(body) ? 'application/json' : undefined
  return headers === undefined ? { contentType } : { contentType, ...toProperties(headers) }
}

/** For Holdfast's own queues. @param isRaw whether a binary body is sent as bytes. */
export function encodeOwn(
  { id, body, headers }: Message,
  at: number,
  isRaw: boolean,
): EncodedMessage {
  const bytes = isRaw && isBinary(body) && body !== nullBody ? true : undefined
  const holdfast = JSON.stringify({ id, at, headers, bytes } satisfies Envelope)
  const hasCapacity = headers === undefined || Buffer.byteLength(holdfast) < tableBytesMax / 2
  const properties = buildProperties(body, hasCapacity ? headers : undefined)
  return {
    isNew: true,
    content: bytes ? toBuffer(body) : Buffer.from(body),
    properties: {
      ...properties,
      messageId: isShort(id) ? id : undefined,
      headers: { ...properties.headers, holdfast },
    },
  }
}

/** For existing queues and exchanges: no envelope. @throws {InvalidArgumentError} AMQP cannot carry it. */
export function encodePlain({ id, body, headers }: Message, at: number): EncodedMessage {
  if (!isShort(id))
    throw new InvalidArgumentError(
      `the id "${id}" is too long for RabbitMQ; expected at most 255 bytes`,
    )
  if (body === nullBody)
    throw new InvalidArgumentError(
      'the payload is null, which AMQP cannot carry; expected a value that the codec serializes',
    )
  for (const [name, value] of Object.entries(headers ?? {})) {
    const mistake = headerMistake(name, value)
    if (mistake !== undefined) throw new InvalidArgumentError(mistake)
  }
  const timestamp = Math.floor(at / 1_000)
  return {
    content: toBuffer(body),
    properties: { ...buildProperties(body, headers), messageId: id, timestamp },
  }
}

/** @param newId for a message that has none. Its copies keep it. */
export function decodeMessage(
  raw: AmqpMessage,
  nowMs: number,
  newId: () => string,
): ReceivedMessage {
  const { content, properties, fields } = raw
  const { headers: table = {} } = properties
  const envelope = parseEnvelope(properties) ?? firstEnvelope(raw, nowMs, newId)
  const { id, origin, bytes } = envelope
  const body =
    origin || bytes
      ? textOfBytes(content)
      : Buffer.from(content.buffer, content.byteOffset, content.byteLength).toString()
  const headers = origin
    ? { ...toTextHeaders(properties, origin), ...envelope.headers }
    : envelope.headers
  // Since 4.3 only the second counts what was returned without an error. Classic queues only flag a redelivery.
  const counts = [table['x-delivery-count'], table['x-acquired-count']].map(toCount)
  const returned = fields.redelivered ? Math.max(1, ...counts) : 0
  const message = headers === undefined ? { id, body } : { id, body, headers }
  return { raw, envelope, message, attempts: toCount(envelope.attempts) + returned + 1 }
}

/** A classic queue says that it has delivered a message before, but not how often. */
export const isUncountedRedelivery = ({ fields, properties: { headers } }: AmqpMessage): boolean =>
  fields.redelivered === true &&
  (headers?.['x-delivery-count'] ?? headers?.['x-acquired-count']) === undefined

/** Restores the exchange, routing key and expiration that a message had before RabbitMQ dead-lettered it. */
export function restoreRouting(raw: AmqpMessage): AmqpMessage {
  const [death = {}] = parseDeaths(raw.properties.headers)
  const { exchange, 'routing-keys': keys, 'original-expiration': expiration } = death
  const routingKey: unknown = Array.isArray(keys) ? keys[0] : undefined
  if (typeof exchange !== 'string' || typeof routingKey !== 'string') return raw
  return {
    content: raw.content,
    fields: { ...raw.fields, exchange, routingKey },
    properties: typeof expiration === 'string' ? { ...raw.properties, expiration } : raw.properties,
  }
}

const toCount = (value: unknown): number =>
  Number.isSafeInteger(value) ? Math.max(0, value as number) : 0

function firstEnvelope(
  { properties, fields }: AmqpMessage,
  nowMs: number,
  newId: () => string,
): Envelope {
  const { messageId, timestamp, userId, expiration, headers } = properties
  const { exchange, routingKey } = fields
  const stamp = toCount(timestamp)
  // AMQP asks for seconds, and many producers write milliseconds.
  const stampMs = stamp < 1e11 ? stamp * 1_000 : stamp
  const at = stamp === 0 ? nowMs : Math.min(nowMs, stampMs)
  const origin = { exchange, routingKey, userId, expiration, cc: headers?.CC }
  const id = normalizeId(messageId) ?? newId()
  const isReplaced = typeof messageId === 'string' && messageId !== '' && id !== messageId
  const original = isReplaced
    ? { 'amqp-message-id': textOfBytes(Buffer.from(messageId)) }
    : undefined
  return { id, at, origin, headers: original }
}

/** An id that the stores cannot hold is replaced with its digest. */
function normalizeId(messageId: unknown): string | undefined {
  if (typeof messageId !== 'string' || messageId.trim() === '') return undefined
  if (messageId.length <= idLengthMax && !messageId.includes('\0')) return messageId
  return createHash('sha256').update(messageId).digest('hex')
}

/** `undefined`: another program sent it, perhaps with the headers of a message that it had received. */
export function parseEnvelope({ headers, messageId }: AmqpProperties): Envelope | undefined {
  if (typeof headers?.holdfast !== 'string') return undefined
  let parsed: Envelope | null
  try {
    parsed = JSON.parse(headers.holdfast) as Envelope | null
  } catch {
    return undefined // not ours
  }
  if (typeof parsed?.id !== 'string' || typeof parsed.at !== 'number') return undefined
  if (parsed.headers !== undefined && !isTextHeaders(parsed.headers)) return undefined
  if (messageId === parsed.id) return parsed
  // An id that is too long for AMQP is only in the envelope.
  const id = normalizeId(messageId)
  return id === undefined || id === parsed.id ? parsed : undefined
}

const isTextHeaders = (headers: unknown): boolean =>
  typeof headers === 'object' &&
  headers !== null &&
  Object.values(headers).every((value) => typeof value === 'string')

function encodeCopy(
  { raw }: ReceivedMessage,
  envelope: Envelope,
  table: Readonly<Record<string, unknown>>,
): EncodedMessage {
  const headers = { ...table, holdfast: JSON.stringify(envelope) }
  const properties = { ...raw.properties, userId: undefined, expiration: undefined, headers }
  return { content: raw.content, properties }
}

/** @param returnsTo the queue that the copy is to expire into, if it is delayed. */
export function retryCopy(
  received: ReceivedMessage,
  attempts: number,
  returnsTo?: string,
): EncodedMessage {
  const table = senderHeaders(received.raw.properties.headers, returnsTo)
  return encodeCopy(received, { ...received.envelope, attempts: attempts || undefined }, table)
}

export interface DeathRecord {
  readonly reason: string
  readonly attempts: number
  readonly position: string
  readonly source: string | undefined
}

export function deadCopy(
  received: ReceivedMessage,
  { reason, attempts, position, source }: DeathRecord,
): EncodedMessage {
  const { raw, envelope } = received
  const table = senderHeaders(raw.properties.headers)
  const shortReason = shorten(reason, 1_000)
  const plain = {
    [deadLetterHeaders.reason]: shortReason,
    [deadLetterHeaders.attempts]: `${attempts}`,
    [deadLetterHeaders.position]: position,
  }
  const alive = withoutDeadHeaders(envelope.headers)
  // In JSON a control character takes six bytes.
  const isLarge = Buffer.byteLength(JSON.stringify([table, alive, reason])) > tableBytesMax
  const headers = { ...alive, ...plain, [deadLetterHeaders.reason]: isLarge ? shortReason : reason }
  const dead = { ...envelope, attempts: undefined, headers, source }
  return encodeCopy(received, dead, { ...table, ...plain })
}

/** Encodes a dead letter for redrive, with its attempts reset. */
export function redrivenCopy(received: ReceivedMessage, nowMs: number): EncodedMessage {
  const { raw, envelope } = received
  const headers = withoutDeadHeaders(envelope.headers)
  const alive = { ...envelope, at: nowMs, attempts: undefined, source: undefined, headers }
  return encodeCopy(
    received,
    alive,
    withoutDeadHeaders(senderHeaders(raw.properties.headers)) ?? {},
  )
}

const deadNames: readonly string[] = Object.values(deadLetterHeaders)

export function withoutDeadHeaders<Value>(
  headers: Readonly<Record<string, Value>> | undefined,
): Readonly<Record<string, Value>> | undefined {
  const kept = Object.entries(headers ?? {}).filter(([name]) => !deadNames.includes(name))
  return kept.length === 0 ? undefined : Object.fromEntries(kept)
}
