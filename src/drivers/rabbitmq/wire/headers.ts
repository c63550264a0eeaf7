/**
 * Headers and properties of AMQP, as the text headers of a message and back.
 */
import { shownValue } from '../../../core/options/arguments.ts'
import { bytesOfText, isBinary, textOfBytes } from '../../../core/ports/data/byte-text.ts'
import type { AmqpProperties, AmqpTable } from '../client.ts'

export type TextHeaders = Readonly<Record<string, string>>

export const routingKeyHeader = 'amqp-routing-key'
const priorityHeader = 'amqp-priority'
const shortTextMax = 255

/** Headers that stand for a property with text, in both directions. */
const textProperties = new Map([
  ['content-type', 'contentType'],
  ['content-encoding', 'contentEncoding'],
  ['amqp-correlation-id', 'correlationId'],
  ['amqp-reply-to', 'replyTo'],
  ['amqp-type', 'type'],
  ['amqp-app-id', 'appId'],
])

/** These describe a delivery. A sender chooses only the routing key, and that does not travel as a header. */
const deliveryHeaders: ReadonlySet<string> = new Set([
  routingKeyHeader,
  'amqp-exchange',
  'amqp-timestamp',
  'amqp-user-id',
  'amqp-expiration',
])

/** Fields that a copy must carry in its envelope, because RabbitMQ would replace, verify or act on them. */
export interface Origin {
  readonly exchange: string
  readonly routingKey: string
  readonly userId?: unknown
  readonly expiration?: unknown
  readonly cc?: unknown
}

/** An entry of `x-death`, which RabbitMQ adds when it dead-letters a message. The latest comes first. */
export interface Death {
  readonly queue?: unknown
  readonly reason?: unknown
  readonly time?: { readonly value?: unknown }
  readonly exchange?: unknown
  readonly 'routing-keys'?: unknown
  readonly 'original-expiration'?: unknown
}

export const isShort = (text: string): boolean => Buffer.byteLength(text) <= shortTextMax

export function toBuffer(text: string): Buffer {
  if (!isBinary(text)) return Buffer.from(text)
  const { buffer, byteOffset, byteLength } = bytesOfText(text)
  return Buffer.from(buffer, byteOffset, byteLength)
}

/** Whether a header can have this name without an effect on RabbitMQ or on this driver. */
const isPlainName = (name: string): boolean =>
  isShort(name) && !/^(B?CC|holdfast|x-death|x-(delivery|acquired)-count)$/.test(name)

const isPriority = (text: string): boolean => /^\d{1,3}$/.test(text) && Number(text) < 256

/** @returns what is wrong with a header that is to reach another program. */
export function headerMistake(name: string, value: string): string | undefined {
  if (!isPlainName(name))
    return `a header for RabbitMQ is named "${name}"; expected at most 255 bytes, and not CC, BCC, holdfast or a header that RabbitMQ sets`
  if (textProperties.has(name) && !isShort(value))
    return `the header ${name} has ${Buffer.byteLength(value)} bytes; expected at most 255`
  if (name === priorityHeader && !isPriority(value))
    return `the header ${name} is ${shownValue(value)}; expected an integer from 0 to 255`
  return undefined
}

/** Leaves out the names that are not plain, and those that describe a delivery. */
export function toProperties(headers: TextHeaders): AmqpProperties {
  const properties: Record<string, unknown> = {}
  const table: [string, unknown][] = []
  for (const [name, value] of Object.entries(headers)) {
    const property = textProperties.get(name)
    if (property !== undefined && isShort(value)) properties[property] = value
    else if (name === priorityHeader && isPriority(value)) properties.priority = Number(value)
    else if (isPlainName(name) && !deliveryHeaders.has(name))
      table.push([name, isBinary(value) ? toBuffer(value) : value])
  }
  return { ...properties, headers: Object.fromEntries(table) }
}

/** Converts all headers and properties of another program's message. */
export function toTextHeaders(properties: AmqpProperties, origin: Origin): TextHeaders {
  const fromProperties = [
    ...[...textProperties].map(([name, property]) => [name, properties[property]] as const),
    [priorityHeader, properties.priority],
    ['amqp-timestamp', properties.timestamp],
    ['amqp-user-id', origin.userId],
    ['amqp-expiration', origin.expiration],
    ['amqp-exchange', origin.exchange],
    [routingKeyHeader, origin.routingKey],
    ['CC', origin.cc],
  ] as const
  // RabbitMQ verifies `user-id`, so a header must not pass for it.
  const table = Object.entries(senderHeaders(properties.headers))
  const all = [...table.filter(([name]) => !deliveryHeaders.has(name)), ...fromProperties]
  return Object.fromEntries(
    all.flatMap(([name, value]) => (value === undefined ? [] : [[name, toText(value)]])),
  )
}

function toText(value: unknown): string {
  if (value instanceof Uint8Array) return textOfBytes(value)
  if (typeof value === 'string')
    return value.includes('\0') || isBinary(value) ? textOfBytes(Buffer.from(value)) : value
  if (typeof value === 'number') return `${value}`
  // amqplib gives timestamps and decimals as `{ '!': type, value }`.
  return JSON.stringify(value, (_, part) => (part?.['!'] === undefined ? part : part.value))
}

export function parseDeaths(table: AmqpTable | undefined): readonly Death[] {
  const deaths = table?.['x-death']
  return Array.isArray(deaths) ? deaths.map((death) => Object(death) as Death) : []
}

const isDelayQueue = (queue: unknown): boolean =>
  typeof queue === 'string' && /^:(wait|delay):\d/.test(queue)

/**
 * The headers without this driver's, without delivery counts, and without the traces of Holdfast's delay queues.
 * @param returnsTo a queue that the message is to expire into. RabbitMQ would take a death in it for a cycle.
 */
export function senderHeaders(table: AmqpTable = {}, returnsTo?: string): Record<string, unknown> {
  const isOurs = (name: string): boolean => {
    const [prefix] = /^x-(first|last)-death-/.exec(name) ?? []
    return prefix !== undefined && isDelayQueue(table[`${prefix}queue`])
  }
  const kept = Object.entries(table).filter(([name]) => isPlainName(name) && !isOurs(name))
  const deaths = parseDeaths(table).filter(
    ({ queue }) => !isDelayQueue(queue) && queue !== returnsTo,
  )
  return Object.fromEntries(deaths.length === 0 ? kept : [...kept, ['x-death', deaths]])
}
