/**
 * Runs one SQL statement over version 3 of the Postgres protocol, which is enough to probe a server. It is not a full client:
 * tests use the client that their driver supports.
 */
import { probeTcp } from '../tcp-probe.ts'

const PROTOCOL_3_0 = 196_608
const UTF8 = 'utf8'

/** @returns the rows, each value as text, `null` for NULL. Errors of the server are thrown. */
export function postgresQuery(
  port: number,
  sql: string,
  timeoutMs = 2_000,
): Promise<(string | null)[][]> {
  let isQuerySent = false
  return probeTcp({
    port,
    request: startupMessage({ user: 'postgres', database: 'postgres' }),
    timeoutMs,
    read(received, send) {
      const rows: (string | null)[][] = []
      let readyCount = 0
      for (const { type, body } of parseMessages(received)) {
        if (type === 'E') throw new Error(parseError(body))
        if (type === 'D') rows.push(parseRow(body))
        if (type === 'Z') readyCount += 1
      }
      if (readyCount === 1 && !isQuerySent) {
        isQuerySent = true
        send(encodeMessage('Q', Buffer.from(`${sql}\0`, UTF8)))
      }
      return readyCount === 2 ? rows : undefined
    },
  })
}

function startupMessage(parameters: Readonly<Record<string, string>>): Buffer {
  const text = Object.entries(parameters).flat().join('\0')
  const body = Buffer.from(`\0\0\0\0${text}\0\0`, UTF8)
  body.writeUInt32BE(PROTOCOL_3_0, 0)
  return withLength(body)
}

const encodeMessage = (type: string, body: Buffer) =>
  Buffer.concat([Buffer.from(type, UTF8), withLength(body)])

/** The length counts itself. */
function withLength(body: Buffer): Buffer {
  const length = Buffer.alloc(4)
  length.writeUInt32BE(body.length + 4)
  return Buffer.concat([length, body])
}

function* parseMessages(received: Buffer): Generator<{ type: string; body: Buffer }> {
  let offset = 0
  while (offset + 5 <= received.length) {
    const end = offset + 1 + received.readUInt32BE(offset + 1)
    if (end > received.length) return
    yield {
      type: received.toString('latin1', offset, offset + 1),
      body: received.subarray(offset + 5, end),
    }
    offset = end
  }
}

function parseRow(body: Buffer): (string | null)[] {
  const values: (string | null)[] = []
  let offset = 2
  while (values.length < body.readUInt16BE(0)) {
    const length = body.readInt32BE(offset)
    offset += 4
    values.push(length < 0 ? null : body.toString(UTF8, offset, offset + length))
    offset += Math.max(length, 0)
  }
  return values
}

/** Fields are a letter and a text each: `C` the code, `M` the message. */
function parseError(body: Buffer): string {
  const fields = body.toString(UTF8).split('\0')
  const field = (letter: string) => fields.find((text) => text.startsWith(letter))?.slice(1)
  return `${field('C')}: ${field('M')}`
}
