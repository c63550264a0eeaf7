/**
 * The wire format of Protocol Buffers, for the few messages of Spark Connect and OTLP that are used. Generated code for
 * those protocols would be larger than the features that speak them.
 */
import { CorruptDataError } from '../../errors.ts'

/** An absent field is `undefined`. */
type Part = Uint8Array | undefined

const wire = { varint: 0, fixed64: 1, bytes: 2, fixed32: 5 } as const

function varint(value: number | bigint): Uint8Array {
  const bytes: number[] = []
  let rest = BigInt.asUintN(64, BigInt(value))
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) | 128)
  return Uint8Array.of(...bytes, Number(rest))
}

export const concatFields = (parts: readonly Part[]): Uint8Array =>
  Buffer.concat(parts.filter((part) => part !== undefined))

export const integer = (field: number, value: number | bigint): Uint8Array =>
  concatFields([varint(field * 8 + wire.varint), varint(value)])

export function double(field: number, value: number): Uint8Array {
  const bytes = Buffer.alloc(8)
  bytes.writeDoubleLE(value)
  return concatFields([varint(field * 8 + wire.fixed64), bytes])
}

/** A field of bytes, or a message of these fields. */
export function nested(field: number, ...parts: readonly Part[]): Uint8Array {
  const body = concatFields(parts)
  return concatFields([varint(field * 8 + wire.bytes), varint(body.length), body])
}

export const text = (field: number, value: string | undefined): Part =>
  value === undefined ? undefined : nested(field, Buffer.from(value))

export interface Fields {
  bytes(field: number): Uint8Array | undefined
  text(field: number): string | undefined
  /** Not negative, and exact up to 2^53. 0 if it is absent. */
  count(field: number): number
  messages(field: number): Fields[]
}

/** @throws {CorruptDataError} */
export function parseFields(message: Uint8Array): Fields {
  const values = new Map<number, (Uint8Array | number)[]>()
  let offset = 0
  const malformed = () => new CorruptDataError('the server sent a malformed message')
  function readVarint(): number {
    for (let value = 0, weight = 1; weight < 2 ** 70; weight *= 128) {
      const byte = message[offset++]
      if (byte === undefined) break
      value += (byte & 127) * weight
      if (byte < 128) return value
    }
    throw malformed()
  }
  function readBytes(length: number): Uint8Array {
    offset += length
    if (offset > message.length) throw malformed()
    return message.subarray(offset - length, offset)
  }
  function readValue(type: number): Uint8Array | number {
    if (type === wire.varint) return readVarint()
    if (type === wire.bytes) return readBytes(readVarint())
    if (type === wire.fixed64 || type === wire.fixed32)
      return readBytes(type === wire.fixed64 ? 8 : 4)
    throw malformed()
  }
  while (offset < message.length) {
    const tag = readVarint()
    const list = values.get(tag >>> 3) ?? []
    list.push(readValue(tag & 7))
    values.set(tag >>> 3, list)
  }
  const byteValues = (field: number) =>
    values.get(field)?.filter((value) => typeof value !== 'number') ?? []
  return {
    bytes: (field) => byteValues(field).at(-1),
    text(field) {
      const bytes = byteValues(field).at(-1)
      return bytes && new TextDecoder().decode(bytes)
    },
    count: (field) => values.get(field)?.findLast((value) => typeof value === 'number') ?? 0,
    messages: (field) => byteValues(field).map(parseFields),
  }
}
