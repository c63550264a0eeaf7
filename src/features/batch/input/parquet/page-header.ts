/**
 * The headers of Parquet pages, which are Thrift structs in the compact protocol. The field numbers are those of
 * `parquet.thrift`.
 */
import { concatBytes } from '../../../../core/runtime/bytes.ts'

export interface PageHeader {
  readonly kind: 'dictionary' | 'data' | 'other'
  readonly headerBytes: number
  readonly storedBytes: number
  readonly uncompressedBytes: number
  /** Includes nulls. */
  readonly count: number
  readonly encoding: number
  /** Set in a page of version 2, whose levels precede the compressed part. */
  readonly levelBytes?: { readonly repetition: number; readonly definition: number }
  readonly isCompressed: boolean
}

export const encodings = {
  plain: 0,
  plainDictionary: 2,
  rle: 3,
  deltaBinaryPacked: 5,
  deltaLengthByteArray: 6,
  rleDictionary: 8,
} as const

const pageTypes = { data: 0, dictionary: 2, dataV2: 3 }
const types = { true: 1, false: 2, byte: 3, i32: 5, i64: 6, double: 7, binary: 8, struct: 12 }

/** Numbers, booleans as 1 or 0, and structs, by field number. */
type Struct = (number | Struct)[]

export interface Cursor {
  readonly bytes: Uint8Array
  at: number
}

/** Exact up to 2^53. Past the end of the bytes it reads zeros. */
export function readVarint(cursor: Cursor): number {
  let value = 0
  for (let factor = 1; ; factor *= 128) {
    const byte = cursor.bytes[cursor.at++] ?? 0
    value += (byte & 127) * factor
    if (byte < 128) return value
  }
}

function readZigzag(cursor: Cursor): number {
  const value = readVarint(cursor)
  return value % 2 === 0 ? value / 2 : -(value + 1) / 2
}

/**
 * A field begins with one byte: its type in the low half, and in the high half its distance from the previous field's
 * number, or 0 if the number follows. Type 0 ends the struct. Values that no page header needs are skipped.
 */
function readStruct(cursor: Cursor): Struct {
  const struct: Struct = []
  for (let field = 0; ;) {
    const byte = cursor.bytes[cursor.at++] ?? 0
    const type = byte & 15
    if (type === 0) return struct
    field = byte >> 4 === 0 ? readZigzag(cursor) : field + (byte >> 4)
    if (type <= types.false) struct[field] = Number(type === types.true)
    else if (type === types.byte) cursor.at += 1
    else if (type <= types.i64) struct[field] = readZigzag(cursor)
    else if (type === types.double) cursor.at += 8
    else if (type === types.struct) struct[field] = readStruct(cursor)
    else if (type === types.binary) {
      const length = readVarint(cursor)
      cursor.at += length
    } else throw new Error(`a page header has a field of the type ${type}`)
  }
}

/** @returns `undefined` if the header is longer than the bytes. */
export function parsePageHeader(bytes: Uint8Array): PageHeader | undefined {
  const cursor = { bytes, at: 0 }
  const [, type, uncompressedBytes, storedBytes, , v1, , dictionary, v2] = readStruct(cursor)
  if (cursor.at > bytes.length) return undefined
  const isV2 = type === pageTypes.dataV2
  const own = (v1 ?? dictionary ?? v2 ?? []) as number[]
  // All three structs begin with the count. The other three fields are those of `DataPageHeaderV2`.
  const [, count = 0, , , , definition = 0, repetition = 0, isCompressed = 1] = own
  const sizes = [uncompressedBytes, storedBytes, count, ...(isV2 ? [definition, repetition] : [])]
  if (!sizes.every((size) => typeof size === 'number' && size >= 0 && size < 2 ** 31))
    throw new Error('a page header is damaged')
  const isData = isV2 || type === pageTypes.data
  const otherKind = type === pageTypes.dictionary ? 'dictionary' : 'other'
  return {
    kind: isData ? 'data' : otherKind,
    headerBytes: cursor.at,
    storedBytes: storedBytes as number,
    uncompressedBytes: uncompressedBytes as number,
    count,
    encoding: own[isV2 ? 4 : 2] ?? encodings.plain,
    ...(isV2 && { levelBytes: { repetition, definition } }),
    isCompressed: !isV2 || isCompressed === 1,
  }
}

export interface PageContent {
  readonly count: number
  readonly nulls: number
  readonly rows: number
  readonly encoding: number
  readonly repetition: Uint8Array
  readonly definition: Uint8Array
  readonly values: Uint8Array
}

/** Consecutive 32-bit fields that are not negative. */
function encodeFields(values: readonly number[]): number[] {
  return values.flatMap((value) => {
    const bytes = [(1 << 4) | types.i32]
    let rest = 2 * value
    for (; rest > 127; rest = Math.floor(rest / 128)) bytes.push((rest % 128) + 128)
    return [...bytes, rest]
  })
}

/** An uncompressed data page of version 2. */
export function encodePage(content: PageContent): Uint8Array {
  const { count, nulls, rows, encoding, repetition, definition, values } = content
  const size = repetition.length + definition.length + values.length
  const header = [
    ...encodeFields([pageTypes.dataV2, size, size]),
    (5 << 4) | types.struct, // field 8, five after field 3
    ...encodeFields([count, nulls, rows, encoding, definition.length, repetition.length]),
    0,
    0,
  ]
  return concatBytes([header, repetition, definition, values])
}
