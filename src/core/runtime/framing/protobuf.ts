/**
 * Fields of Protocol Buffers by their numbers, for the few messages of Spark Connect, OTLP and etcd that are used. Generated code for
 * those protocols would be larger than the features that speak them.
 */
import { BinaryReader, BinaryWriter, WireType } from '@bufbuild/protobuf/wire'
import { CorruptDataError } from '../../errors/errors.ts'

/** An absent field is `undefined`. */
type Part = Uint8Array | undefined

export const concatFields = (parts: readonly Part[]): Uint8Array =>
  Buffer.concat(parts.filter((part) => part !== undefined))

export const integer = (field: number, value: number | bigint): Uint8Array =>
  new BinaryWriter().tag(field, WireType.Varint).int64(value).finish()

export const double = (field: number, value: number): Uint8Array =>
  new BinaryWriter().tag(field, WireType.Bit64).double(value).finish()

/** A field of bytes, or a message of these fields. */
export const nested = (field: number, ...parts: readonly Part[]): Uint8Array =>
  new BinaryWriter().tag(field, WireType.LengthDelimited).bytes(concatFields(parts)).finish()

export const text = (field: number, value: string | undefined): Part =>
  value === undefined ? undefined : nested(field, Buffer.from(value))

export interface Fields {
  bytes(field: number): Uint8Array | undefined
  text(field: number): string | undefined
  /** Not negative, and exact up to 2^53. 0 if it is absent. */
  count(field: number): number
  messages(field: number): Fields[]
}

/** A field's number, and its unsigned integer or its bytes. */
export type WireField = readonly [number: number, value: bigint | Uint8Array]

/** A field of a fixed width gives its bytes. @throws {CorruptDataError} */
export function readFields(message: Uint8Array): WireField[] {
  const reader = new BinaryReader(message)
  const fields: WireField[] = []
  try {
    while (reader.pos < reader.len) {
      const [number, type] = reader.tag()
      if (type === WireType.Varint) fields.push([number, BigInt(reader.uint64())])
      else if (type === WireType.LengthDelimited) fields.push([number, reader.bytes()])
      else fields.push([number, reader.skip(type, number)])
    }
  } catch (cause) {
    throw new CorruptDataError('the server sent a malformed message', { cause })
  }
  return fields
}

/** @throws {CorruptDataError} */
export function parseFields(message: Uint8Array): Fields {
  const fields = readFields(message)
  const valuesOf = (field: number) =>
    fields.filter(([number]) => number === field).map(([, value]) => value)
  const byteValues = (field: number) => valuesOf(field).filter((value) => typeof value !== 'bigint')
  return {
    bytes: (field) => byteValues(field).at(-1),
    text(field) {
      const bytes = byteValues(field).at(-1)
      return bytes && new TextDecoder().decode(bytes)
    },
    count: (field) => Number(valuesOf(field).findLast((value) => typeof value === 'bigint') ?? 0),
    messages: (field) => byteValues(field).map(parseFields),
  }
}
