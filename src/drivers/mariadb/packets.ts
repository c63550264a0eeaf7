/**
 * Splits a batch of messages into parts that fit into a packet of MariaDB.
 */
import type { LogEntry } from '../../ports/log-store.ts'

/** Of text in one call. JSON writes a character in up to six bytes; the server's default packet has 16 million. */
const lettersMax = 2_000_000
const namesLettersMax = 1_000
const headersLettersMax = 10_000

export function packetsOf<Message extends LogEntry>(
  messages: readonly Message[],
): readonly Message[][] {
  const packets: Message[][] = []
  let room = 0
  for (const message of messages) {
    const letters =
      message.body.length + namesLettersMax + (message.headers ? headersLettersMax : 0)
    if (letters > room) {
      packets.push([])
      room = lettersMax
    }
    room -= letters
    packets.at(-1)?.push(message)
  }
  return packets
}
