/**
 * Fits a message to the frame size of a connection. AMQP cannot split properties and headers over frames, and RabbitMQ closes
 * a connection that sends a larger one.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { deadLetterHeaders } from '../../../core/ports/queue-store.ts'
import type { AmqpProperties, AmqpTable } from '../client.ts'
import { type EncodedMessage, parseEnvelope } from './message.ts'

/** amqplib encodes at most 64 KB of headers, so they always fit into a frame of this size. */
const ampleFrameBytes = 70_000
/** For what RabbitMQ adds to a message, such as `x-death`. */
const serverBytes = 1_024
/** For the record of its death, which a new message may need later. */
const deathBytes = 768
/** The frame's own fields, and the properties that the publisher adds. */
const framingBytes = 48
const shortReasonLength = 60

/** At least the size of a value in a table of AMQP. */
function sizeOf(value: unknown): number {
  if (typeof value === 'string') return 5 + Buffer.byteLength(value)
  if (value instanceof Uint8Array) return 5 + value.length
  if (typeof value !== 'object' || value === null) return 9
  const fields = Object.entries(value).filter(([, field]) => field !== undefined)
  return fields.reduce((sum, [name, field]) => sum + 1 + Buffer.byteLength(name) + sizeOf(field), 5)
}

const frameBytesFor = (properties: AmqpProperties): number => framingBytes + sizeOf(properties)

const shorten = (text: string, length: number): string => text.slice(0, length).toWellFormed()

/** Drops the headers that the envelope has too, and then cuts the reason of a dead letter until the rest fits. */
function shrink(properties: AmqpProperties, bytesMax: number): AmqpProperties {
  const envelope = parseEnvelope(properties)
  if (envelope?.headers === undefined) return properties
  const { headers } = envelope
  const table: AmqpTable = Object.fromEntries(
    Object.entries(properties.headers ?? {}).filter(([name]) => !Object.hasOwn(headers, name)),
  )
  const reason = headers[deadLetterHeaders.reason]
  if (reason === undefined) return { ...properties, headers: table }

  const withReason = (length: number): AmqpProperties => {
    const cut = { ...headers, [deadLetterHeaders.reason]: shorten(reason, length) }
    const plain = {
      [deadLetterHeaders.reason]: shorten(reason, shortReasonLength),
      [deadLetterHeaders.attempts]: headers[deadLetterHeaders.attempts],
      [deadLetterHeaders.position]: headers[deadLetterHeaders.position],
    }
    const holdfast = JSON.stringify({ ...envelope, headers: cut })
    return { ...properties, headers: { ...table, ...plain, holdfast } }
  }
  let length = reason.length
  while (length > shortReasonLength && frameBytesFor(withReason(length)) > bytesMax) {
    length = Math.floor(length * 0.8)
  }
  return withReason(length)
}

/** @throws {InvalidArgumentError} the sender's own headers do not fit. */
export function fitToFrame(message: EncodedMessage, frameBytes: number): EncodedMessage {
  if (frameBytes >= ampleFrameBytes) return message
  const targetBytes = frameBytes - serverBytes - (message.isNew ? deathBytes : 0)
  if (frameBytesFor(message.properties) <= targetBytes) return message
  const properties = shrink(message.properties, targetBytes)
  const sizeBytes = frameBytesFor(properties)
  // A copy that is refused would hold up its original, so it may use the reserve.
  const bytesMax = message.isNew ? targetBytes : frameBytes
  if (sizeBytes <= bytesMax) return { content: message.content, properties }
  throw new InvalidArgumentError(
    `the headers of the message take ${sizeBytes} bytes; expected at most ${bytesMax} with frames of ${frameBytes} bytes: ` +
      'connect with `frameMax: 131072`, which is the default of amqplib 0.10.6 or newer',
  )
}
