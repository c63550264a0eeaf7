/**
 * Protocol Buffers in gRPC frames, to and from the JSON form of etcd's gateway: bytes are base64, 64-bit numbers are text,
 * and enums are names.
 */
import {
  concatFields,
  integer,
  nested,
  readFields,
  type WireField,
} from '../../../core/runtime/framing/protobuf.ts'
import { replyBytesMax, requireReplySize } from './transport.ts'

/** A list is an enum. A function gives a message, which may contain itself. */
type Kind = 'int64' | 'bool' | 'bytes' | 'string' | readonly string[] | (() => Message)
type Field = readonly [number: number, kind: Kind, label?: 'repeated']
export type Message = Readonly<Record<string, Field>>

const headBytes = 5
/** etcd allows 128 operations in a transaction, and each level of nesting is two messages. */
const depthMax = 300

function toWireValue(kind: Kind, value: unknown): WireField[1] {
  if (typeof kind === 'function') return encode(kind(), value as object)
  if (typeof kind !== 'string') return BigInt(kind.indexOf(value as string))
  if (kind === 'int64' || kind === 'bool') return BigInt(value as string | boolean)
  return Buffer.from(value as string, kind === 'bytes' ? 'base64' : 'utf8')
}

function encode(message: Message, json: object): Uint8Array {
  const parts = Object.entries(json).flatMap(([name, values]) => {
    const [number, kind] = message[name] as Field
    return [values].flat().map((item) => {
      const value = toWireValue(kind, item)
      return typeof value === 'bigint' ? integer(number, value) : nested(number, value)
    })
  })
  return concatFields(parts)
}

export function encodeFrame(message: Message, json: object): Buffer {
  const body = encode(message, json)
  const head = Buffer.alloc(headBytes)
  head.writeUInt32BE(body.length, 1)
  return Buffer.concat([head, body])
}

const malformed = (options?: ErrorOptions): Error =>
  new TypeError('its reply is not a message of etcd', options)

function fieldsOf(bytes: Uint8Array): WireField[] {
  try {
    return readFields(bytes)
  } catch (cause) {
    throw malformed({ cause })
  }
}

function toJsonValue(kind: Kind, value: WireField[1], depth: number): unknown {
  if (typeof value === 'bigint') {
    if (kind === 'int64') return String(BigInt.asIntN(64, value))
    if (kind === 'bool') return value !== 0n
    if (typeof kind === 'object') return kind[Number(value)]
  } else {
    if (typeof kind === 'function') return decode(kind(), value, depth + 1)
    if (kind === 'bytes') return Buffer.from(value).toString('base64')
    if (kind === 'string') return Buffer.from(value).toString()
  }
  throw malformed()
}

function decode(message: Message, bytes: Uint8Array, depth: number): object {
  if (depth > depthMax) throw malformed()
  const fields = Object.entries(message)
  const json: Record<string, unknown> = {}
  for (const [number, value] of fieldsOf(bytes)) {
    const field = fields.find(([, [candidate]]) => candidate === number)
    if (field === undefined) continue
    const [name, [, kind, label]] = field
    const read = toJsonValue(kind, value, depth)
    if (label === undefined) json[name] = read
    else if (Array.isArray(json[name])) json[name].push(read)
    else json[name] = [read]
  }
  return json
}

/** @throws if a frame is malformed, compressed, incomplete, or declares more than `bytesMax` bytes. */
export async function* readMessages(
  chunks: AsyncIterable<Buffer> | Iterable<Buffer>,
  message: Message,
  bytesMax: number = replyBytesMax,
): AsyncGenerator<object, void> {
  let parts: Buffer[] = []
  let length = 0
  let needed = headBytes
  for await (const chunk of chunks) {
    parts.push(chunk)
    length += chunk.length
    if (length < needed) continue
    let rest = Buffer.concat(parts)
    for (needed = headBytes; rest.length >= headBytes; needed = headBytes) {
      if (rest[0] !== 0) throw malformed()
      requireReplySize(rest.readUInt32BE(1), bytesMax)
      needed += rest.readUInt32BE(1)
      if (rest.length < needed) break
      yield decode(message, rest.subarray(headBytes, needed), 0)
      rest = rest.subarray(needed)
    }
    parts = [rest]
    length = rest.length
  }
  if (length > 0) throw malformed()
}
