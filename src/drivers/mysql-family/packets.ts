/**
 * The limit `max_allowed_packet`: splits a batch of messages into parts that fit, and refuses a statement that does not.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import type { LogEntry } from '../../core/ports/log-store.ts'
import type { Product } from './server/errors.ts'
import type { ServerSettings } from './server/preflight.ts'

/**
 * The most characters in one call. JSON needs up to six bytes for a character, and the server's default packet holds 16
 * million.
 */
const packetLengthMax = 2_000_000
const namesLengthMax = 1_000
const headersLengthMax = 10_000

export function splitIntoPackets<Message extends LogEntry>(
  messages: readonly Message[],
): readonly Message[][] {
  const packets: Message[][] = []
  let capacity = 0
  for (const message of messages) {
    const length = message.body.length + namesLengthMax + (message.headers ? headersLengthMax : 0)
    if (length > capacity) {
      packets.push([])
      capacity = packetLengthMax
    }
    capacity -= length
    packets.at(-1)?.push(message)
  }
  return packets
}

/** The type and length of a value in a packet, or a number itself. */
const valueOverheadBytes = 16

/**
 * The server would close the connection, often before its error arrives, and the outcome would be unknown.
 * @throws {InvalidArgumentError}
 */
export function requireFits(
  product: Product,
  settings: ServerSettings,
  sql: string,
  values: readonly unknown[],
): void {
  const limitBytes = Number(settings.max_allowed_packet ?? Number.POSITIVE_INFINITY)
  const sizeBy = (measure: (text: string) => number): number =>
    values.reduce<number>(
      (sum, value) => sum + valueOverheadBytes + (typeof value === 'string' ? measure(value) : 0),
      sql.length,
    )
  // UTF-8 has at most three bytes for a UTF-16 code unit, so small statements are not encoded.
  if (sizeBy((text) => text.length * 3) < limitBytes) return
  const sizeBytes = sizeBy((text) => new TextEncoder().encode(text).length)
  if (sizeBytes < limitBytes) return
  throw new InvalidArgumentError(
    `the statement has ${sizeBytes} bytes, and max_allowed_packet of ${product} is ${limitBytes}; store a smaller value, or raise max_allowed_packet and restart this process`,
    { details: { sizeBytes, limitBytes } },
  )
}
