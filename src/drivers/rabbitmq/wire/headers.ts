/**
 * Headers and properties of AMQP, as the text headers of a message and back.
 */
import { bytesOfText, isBinary, textOfBytes } from '../../../ports/data/byte-text.ts'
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

/** What a copy cannot carry in its place: RabbitMQ would replace it, verify it or act on it. */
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
}

export const isShort = (text: string): boolean => Buffer.byteLength(text) <= shortTextMax

export function bufferOf(text: string): Buffer {
  if (!isBinary(text)) return Buffer.from(text)
  const { buffer, byteOffset, byteLength } = bytesOfText(text)
  return Buffer.from(buffer, byteOffset, byteLength)
}

/** Whether a header can have this name without an effect on RabbitMQ or on this driver. */
export const isPlainName = (name: string): boolean =>
  isShort(name) && !/^(B?CC|holdfast|x-death|x-(delivery|acquired)-count)$/.test(name)

/** Leaves out the names that are not plain. */
export function propertiesOf(headers: TextHeaders): AmqpProperties {
  const properties: Record<string, unknown> = {}
  const table: [string, unknown][] = []
  for (const [name, value] of Object.entries(headers)) {
    const property = textProperties.get(name)
    if (property !== undefined && isShort(value)) properties[property] = value
    else if (name === priorityHeader && /^\d{1,3}$/.test(value) && Number(value) < 256)
      properties.priority = Number(value)
    else if (isPlainName(name)) table.push([name, isBinary(value) ? bufferOf(value) : value])
  }
  return { ...properties, headers: Object.fromEntries(table) }
}

/** Everything that another program has said about its message. */
export function headersOf(properties: AmqpProperties, origin: Origin): TextHeaders {
  const described = [
    ...[...textProperties].map(([name, property]) => [name, properties[property]] as const),
    [priorityHeader, properties.priority],
    ['amqp-timestamp', properties.timestamp],
    ['amqp-user-id', origin.userId],
    ['amqp-expiration', origin.expiration],
    ['amqp-exchange', origin.exchange],
    [routingKeyHeader, origin.routingKey],
    ['CC', origin.cc],
  ] as const
  const all = [...Object.entries(sendersTable(properties.headers)), ...described]
  return Object.fromEntries(
    all.flatMap(([name, value]) => (value === undefined ? [] : [[name, textOf(value)]])),
  )
}

function textOf(value: unknown): string {
  if (value instanceof Uint8Array) return textOfBytes(value)
  if (typeof value === 'string')
    return value.includes('\0') || isBinary(value) ? textOfBytes(Buffer.from(value)) : value
  if (typeof value === 'number') return `${value}`
  // amqplib gives timestamps and decimals as `{ '!': type, value }`.
  return JSON.stringify(value, (_, part) => (part?.['!'] === undefined ? part : part.value))
}

export function deathsOf(table: AmqpTable | undefined): readonly Death[] {
  const deaths = table?.['x-death']
  return Array.isArray(deaths) ? deaths.map((death) => Object(death) as Death) : []
}

const isDelayQueue = (queue: unknown): boolean =>
  typeof queue === 'string' && /^:(wait|delay):\d/.test(queue)

/**
 * The headers without this driver's, without delivery counts, and without the traces of Holdfast's delay queues.
 * @param returnsTo a queue that the message is to expire into. RabbitMQ would take a death in it for a cycle.
 */
export function sendersTable(table: AmqpTable = {}, returnsTo?: string): Record<string, unknown> {
  const isOurs = (name: string): boolean => {
    const [prefix] = /^x-(first|last)-death-/.exec(name) ?? []
    return prefix !== undefined && isDelayQueue(table[`${prefix}queue`])
  }
  const kept = Object.entries(table).filter(([name]) => isPlainName(name) && !isOurs(name))
  const deaths = deathsOf(table).filter(({ queue }) => !isDelayQueue(queue) && queue !== returnsTo)
  return Object.fromEntries(deaths.length === 0 ? kept : [...kept, ['x-death', deaths]])
}
