/**
 * Converts between Holdfast's messages and those of AMQP. The body, the id and the headers are always those of AMQP, so
 * that other programs can send and read. What AMQP has no field for is in the envelope, which travels as JSON in the
 * header `holdfast`.
 *
 * A queue can hold three kinds of message:
 * - Own (`encodeOwn`): sent to one of Holdfast's queues. Its envelope has the id and all headers, and is what the
 *   consumer reads. The headers are repeated in AMQP for other programs, as far as they fit.
 * - Plain (`encodePlain`, or any other program's): it has no envelope. `decodeMessage` makes one up, with an `origin`.
 * - A copy (`retryCopy`, `deadCopy`, `redrivenCopy`): RabbitMQ cannot change a stored message, so a new one replaces
 *   it, with the same body and an updated envelope. The copy of a plain message keeps the made-up envelope, and with it
 *   its id.
 *
 * Processes of other releases read the envelope, so its fields are a stored format.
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
/** The longest id that the stores accept. */
const idLengthMax = 200
const looksLikeJson = /^(?:[{["]|(?:-?\d[\d.e+-]*|true|false|null)$)/

/** A timestamp below this is in seconds: as milliseconds it would be before 1974. */
const timestampSecondsMax = 1e11

/** The content type is a hint for other programs. A `content-type` among the headers replaces it. */
function buildProperties(body: string, headers: TextHeaders | undefined): AmqpProperties {
  const contentType = looksLikeJson.test(body) ? 'application/json' : undefined
  return headers === undefined ? { contentType } : { contentType, ...toProperties(headers) }
}

/**
 * Encodes a message for one of Holdfast's own queues.
 * @param isRaw Whether a binary body is sent as its bytes, and not as the text that stands for them.
 */
export function encodeOwn(
  { id, body, headers }: Message,
  at: number,
  isRaw: boolean,
): EncodedMessage {
  const sendsBytes = isRaw && isBinary(body) && body !== nullBody
  const holdfast = JSON.stringify({
    id,
    at,
    headers,
    bytes: sendsBytes || undefined,
  } satisfies Envelope)
  // The envelope has the headers too, so repeating them in AMQP doubles their size.
  const fitsTwice = headers === undefined || Buffer.byteLength(holdfast) < tableBytesMax / 2
  const properties = buildProperties(body, fitsTwice ? headers : undefined)
  return {
    isNew: true,
    content: sendsBytes ? toBuffer(body) : Buffer.from(body),
    properties: {
      ...properties,
      messageId: isShort(id) ? id : undefined,
      headers: { ...properties.headers, holdfast },
    },
  }
}

/**
 * Encodes a message for an existing queue or exchange, without an envelope.
 * @throws {InvalidArgumentError} AMQP cannot carry the message.
 */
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

/**
 * Decodes a message of any of the three kinds.
 * @param newId Makes an id for a message that has none.
 */
export function decodeMessage(
  raw: AmqpMessage,
  nowMs: number,
  newId: () => string,
): ReceivedMessage {
  const envelope = parseEnvelope(raw.properties) ?? envelopeForPlain(raw, nowMs, newId)
  const { id } = envelope
  const body = decodeBody(raw.content, envelope)
  const headers = decodeHeaders(raw.properties, envelope)
  const message = headers === undefined ? { id, body } : { id, body, headers }
  const attempts = toCount(envelope.attempts) + earlierDeliveries(raw) + 1
  return { raw, envelope, message, attempts }
}

function decodeBody(content: Uint8Array, { origin, bytes }: Envelope): string {
  // The body of another program may be any bytes.
  if (origin || bytes) return textOfBytes(content)
  return Buffer.from(content.buffer, content.byteOffset, content.byteLength).toString()
}

function decodeHeaders(
  properties: AmqpProperties,
  { origin, headers }: Envelope,
): TextHeaders | undefined {
  if (!origin) return headers
  // The envelope of a plain message has only the headers that this driver has added.
  return { ...toTextHeaders(properties, origin), ...headers }
}

/** How often RabbitMQ has delivered this copy before. A classic queue does not count, so its redeliveries count as one. */
function earlierDeliveries({ fields, properties: { headers = {} } }: AmqpMessage): number {
  if (!fields.redelivered) return 0
  // Since RabbitMQ 4.3, only `x-acquired-count` includes the deliveries that were returned without an error.
  return Math.max(1, toCount(headers['x-delivery-count']), toCount(headers['x-acquired-count']))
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

/** Any sender can set a header, so a value that is not a count is read as 0. */
const toCount = (value: unknown): number =>
  Number.isSafeInteger(value) ? Math.max(0, value as number) : 0

/** Makes up the envelope of a message that came without one. */
function envelopeForPlain(
  { properties, fields }: AmqpMessage,
  nowMs: number,
  newId: () => string,
): Envelope {
  const { messageId, timestamp, userId, expiration, headers } = properties
  const { exchange, routingKey } = fields
  const at = sentAtMs(toCount(timestamp), nowMs)
  const origin = { exchange, routingKey, userId, expiration, cc: headers?.CC }
  const id = normalizeId(messageId) ?? newId()
  const isReplaced = typeof messageId === 'string' && messageId !== '' && id !== messageId
  if (!isReplaced) return { id, at, origin, headers: undefined }
  // The handler can still read the sender's id.
  return { id, at, origin, headers: { 'amqp-message-id': textOfBytes(Buffer.from(messageId)) } }
}

/** A message without a timestamp, or with one in the future, counts as sent now. */
function sentAtMs(timestamp: number, nowMs: number): number {
  if (timestamp === 0) return nowMs
  // AMQP asks for seconds, but many producers write milliseconds.
  const timestampMs = timestamp < timestampSecondsMax ? timestamp * 1_000 : timestamp
  return Math.min(nowMs, timestampMs)
}

/** An id that the stores cannot hold is replaced with its digest. */
function normalizeId(messageId: unknown): string | undefined {
  if (typeof messageId !== 'string' || messageId.trim() === '') return undefined
  if (messageId.length <= idLengthMax && !messageId.includes('\0')) return messageId
  return createHash('sha256').update(messageId).digest('hex')
}

/**
 * @returns `undefined` unless the message has a valid envelope of its own. Another program may send a new message with
 * the headers of one that it has received, and that envelope then has the wrong id.
 */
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
  // The copy of a plain message keeps the sender's `messageId`, whose digest may be the id in the envelope.
  const id = normalizeId(messageId)
  // An id that was made up, or is too long for AMQP, is only in the envelope.
  const hasOtherId = id !== undefined && id !== parsed.id
  return hasOtherId ? undefined : parsed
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
  // RabbitMQ would refuse another user's `userId`, and would let the copy expire. `origin` keeps both.
  const properties = { ...raw.properties, userId: undefined, expiration: undefined, headers }
  return { content: raw.content, properties }
}

/**
 * Encodes the copy for another attempt.
 * @param attempts The attempts so far. RabbitMQ counts the deliveries of the copy from 0 again.
 * @param returnsTo The queue that a delayed copy will expire into.
 */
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

/** Encodes a dead letter. The envelope has the whole reason if it fits, and the headers of AMQP have its beginning. */
export function deadCopy(
  received: ReceivedMessage,
  { reason, attempts, position, source }: DeathRecord,
): EncodedMessage {
  const { raw, envelope } = received
  const table = senderHeaders(raw.properties.headers)
  const shortReason = shorten(reason, 1_000)
  const deadHeaders = {
    [deadLetterHeaders.reason]: shortReason,
    [deadLetterHeaders.attempts]: `${attempts}`,
    [deadLetterHeaders.position]: position,
  }
  const ownHeaders = withoutDeadHeaders(envelope.headers)
  // The size is measured as JSON, in which a control character takes six bytes.
  const isLarge = Buffer.byteLength(JSON.stringify([table, ownHeaders, reason])) > tableBytesMax
  const storedReason = isLarge ? shortReason : reason
  const headers = { ...ownHeaders, ...deadHeaders, [deadLetterHeaders.reason]: storedReason }
  const dead = { ...envelope, attempts: undefined, headers, source }
  return encodeCopy(received, dead, { ...table, ...deadHeaders })
}

/** Encodes a dead letter for redrive, with its attempts reset. */
export function redrivenCopy(received: ReceivedMessage, nowMs: number): EncodedMessage {
  const { raw, envelope } = received
  const headers = withoutDeadHeaders(envelope.headers)
  const redriven = { ...envelope, at: nowMs, attempts: undefined, source: undefined, headers }
  const table = withoutDeadHeaders(senderHeaders(raw.properties.headers)) ?? {}
  return encodeCopy(received, redriven, table)
}

const deadNames: readonly string[] = Object.values(deadLetterHeaders)

export function withoutDeadHeaders<Value>(
  headers: Readonly<Record<string, Value>> | undefined,
): Readonly<Record<string, Value>> | undefined {
  const kept = Object.entries(headers ?? {}).filter(([name]) => !deadNames.includes(name))
  return kept.length === 0 ? undefined : Object.fromEntries(kept)
}
