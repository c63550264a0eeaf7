/**
 * Reads the values of one data page, a part at a time. Until they are asked for, they stay bytes outside the heap.
 */
import type { SchemaElement } from 'hyparquet'
import { type Converter, convertValues, type Leaf, type Values } from './conversion.ts'
import { encodings } from './page-header.ts'
import { RunReader } from './run-reader.ts'

export type TakeValues = (count: number) => Values | Promise<Values>

export interface EncodedValues {
  readonly bytes: Uint8Array
  readonly encoding: number
  /** Counts the entries that are not null. */
  countValues(): number
}

const booleans = [false, true]
const widths: Readonly<Record<string, number>> = {
  INT32: 4,
  FLOAT: 4,
  INT64: 8,
  DOUBLE: 8,
  INT96: 12,
}
/** The length of a byte array, and that of a section of runs, precedes it in so many bytes. */
export const lengthBytes = 4

const viewOf = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.length)

export async function openValues(
  converter: Converter,
  leaf: Leaf,
  encoded: EncodedValues,
  dictionary: Values | undefined,
): Promise<TakeValues> {
  const { bytes, encoding } = encoded
  const { type = '', type_length: fixedWidth } = leaf.element
  if (encoding === encodings.plainDictionary || encoding === encodings.rleDictionary)
    return fromDictionary(new RunReader(bytes.subarray(1), bytes[0] ?? 0), dictionary ?? [])
  if (type === 'BOOLEAN') {
    const isPlain = encoding === encodings.plain
    const runs = isPlain
      ? new RunReader(bytes, 1, 8 * bytes.length)
      : new RunReader(bytes.subarray(lengthBytes), 1)
    return fromDictionary(runs, booleans)
  }
  const plain =
    encoding === encodings.plain ? bytes : await toPlain(converter, leaf.element, encoded)
  const width = type === 'BYTE_ARRAY' ? undefined : (widths[type] ?? fixedWidth)
  const view = viewOf(plain)
  let end = 0
  return (taken) => {
    const start = end
    if (width !== undefined) end += taken * width
    else for (let left = taken; left > 0; left--) end += lengthBytes + view.getUint32(end, true)
    if (end > plain.length) throw new Error('a page has too few values')
    return convertValues(converter, leaf, plain.subarray(start, end), taken)
  }
}

function fromDictionary(indexes: RunReader, dictionary: Values): TakeValues {
  let buffer = new Int32Array()
  return (count) => {
    if (buffer.length !== count) buffer = new Int32Array(count)
    return lookUp(indexes.read(buffer), dictionary)
  }
}

function lookUp(indexes: Int32Array, dictionary: Values): Values {
  const { length } = dictionary
  const values: unknown[] = new Array(indexes.length)
  for (let at = 0; at < indexes.length; at++) {
    const index = indexes[at] as number
    if (index < 0 || index >= length) throw new Error('a value is not in its dictionary')
    values[at] = dictionary[index]
  }
  return values
}

/** The other encodings can be decoded only as a whole. */
async function toPlain(
  converter: Converter,
  element: SchemaElement,
  { bytes, encoding, countValues }: EncodedValues,
): Promise<Uint8Array> {
  const count = countValues()
  if (count === 0) return bytes
  const { name, type, type_length } = element
  const decode = (physical: object, as: number) =>
    convertValues(converter, { element: { name, ...physical }, isBinary: true }, bytes, count, as)
  const hasLengths = type === 'BYTE_ARRAY'
  if (encoding === encodings.deltaLengthByteArray) {
    const lengths = (await decode({ type: 'INT32' }, encodings.deltaBinaryPacked)) as Int32Array
    let end = bytes.length - lengths.reduce((sum, length) => sum + length, 0)
    if (end < 0) throw new Error('a page has too few values')
    return joinArrays(lengths, hasLengths, (length) => {
      end += length
      return bytes.subarray(end - length, end)
    })
  }
  const values = await decode({ type, type_length }, encoding)
  if (ArrayBuffer.isView(values))
    return new Uint8Array(values.buffer, values.byteOffset, values.byteLength)
  const arrays = values as Uint8Array[]
  const lengths = Int32Array.from(arrays, ({ length }) => length)
  return joinArrays(lengths, hasLengths, (_, index) => arrays[index] as Uint8Array)
}

function joinArrays(
  lengths: Int32Array,
  hasLengths: boolean,
  next: (length: number, index: number) => Uint8Array,
): Uint8Array {
  const prefixBytes = hasLengths ? lengthBytes : 0
  const plain = new Uint8Array(lengths.reduce((sum, length) => sum + prefixBytes + length, 0))
  const view = viewOf(plain)
  let at = 0
  lengths.forEach((length, index) => {
    if (hasLengths) view.setUint32(at, length, true)
    plain.set(next(length, index), at + prefixBytes)
    at += prefixBytes + length
  })
  return plain
}
