/**
 * Parquet types that hyparquet rounds or refuses: wide decimals, intervals, BSON, and bytes that are not text.
 *
 * hyparquet has no parser option for decimals and intervals, but it passes every value of the type DATE to the parser
 * `dateFromDays` unchanged. So `relabel` declares them as dates in the metadata, and `createParsers` decodes them. A real date
 * is an INT32 and arrives as a number. A relabelled value arrives as a bigint or as bytes, so the two cannot be confused.
 *
 * Example: the id 9007199254740993 in a DECIMAL(20, 0) column would be rounded to 9007199254740992. Relabelled, it arrives as
 * bytes, and is returned as a bigint.
 */
import type { FileMetaData, SchemaElement } from 'hyparquet'
import { strictDecode, utf8 } from '../../../../core/runtime/reading/encoding.ts'
import { parseJson } from '../../../../core/runtime/text/exact-json.ts'
import type { ParquetOptions } from '../options.ts'
import { intern } from '../row-builder.ts'
import type { Converter } from './conversion.ts'

/** What the relabelled values of a top-level column are: decimals of this scale, or intervals. */
export type RawKind = number | 'interval' | undefined

const decodeUtf8 = strictDecode(utf8)
/** The first strings of a column are usually its dictionary, whose entries many rows share. */
const dictionaryMax = 2_048

/** Changes the metadata. @returns the top-level columns in their order. */
export function relabel({ schema }: FileMetaData): Map<string, RawKind> {
  const columns = new Map<string, RawKind>()
  // The schema is a tree, flattened depth first, with the root at index 0. Each round takes the subtree of one top-level
  // column, `first` up to `end`. `open` counts the elements of that subtree that are announced but not yet passed.
  for (let first = 1, end = 1; first < schema.length; first = end) {
    for (let open = 1; open > 0 && end < schema.length; end++)
      open += (schema[end]?.num_children ?? 0) - 1
    const elements = schema.slice(first, end)
    // One parser serves all leaves of a column, and is not told the leaf, so only one kind can be relabelled. An interval wins,
    // because hyparquet refuses it. Otherwise the smallest scale does, as the likeliest to hold ids. hyparquet converts the
    // other decimals itself, and may round them.
    const kinds = elements.map(kindOf)
    const scales = kinds.filter((candidate) => typeof candidate === 'number')
    const kind = kinds.includes('interval') ? 'interval' : scales.sort((a, b) => a - b)[0]
    for (const [index, element] of elements.entries()) {
      // hyparquet refuses BSON. Without the label, it is a plain byte array.
      if (element.converted_type === 'BSON') delete element.converted_type
      // A map is followed by its repeated group and then by its key. Without the label, it is read as that group of keys and
      // values, and not as an object.
      if (element.converted_type === 'MAP' && isObject(elements[index + 2]))
        delete element.converted_type
      if (kind === undefined || kinds[index] !== kind) continue
      element.converted_type = 'DATE'
      delete element.logical_type
    }
    columns.set(`${elements[0]?.name}`, kind)
  }
  return columns
}

/** As a map key, such a value would become a property name like `[object Object]`, or a date in the machine's time zone. */
const isObject = (key: SchemaElement | undefined): boolean =>
  Boolean(key?.num_children) ||
  /^(DATE|TIMESTAMP|INTERVAL|INT96)/.test(
    `${key?.converted_type ?? key?.logical_type?.type ?? key?.type}`,
  )

/** A number holds up to 15 digits exactly, so narrower decimals are left to hyparquet. An INT32 would pass for a real date. */
function kindOf({ converted_type, precision = 0, scale = 0, type }: SchemaElement): RawKind {
  if (converted_type === 'INTERVAL') return 'interval'
  return converted_type === 'DECIMAL' && precision > 15 && type !== 'INT32' ? scale : undefined
}

export function createParsers(
  kind: RawKind,
  { bigIntegers = 'bigint' }: ParquetOptions,
): Converter['parsers'] {
  const unit = 10n ** BigInt(typeof kind === 'number' ? kind : 0)
  const divisor = 10 ** (typeof kind === 'number' ? kind : 0)

  let strings = 0

  function decodeDecimal(unscaled: bigint): unknown {
    // Only a value with a fraction is divided as a number. A whole value is divided as a bigint, because the conversion and the
    // division would each round, which can change even a small integer.
    if (unscaled % unit !== 0n) return Number(unscaled) / divisor
    const whole = unscaled / unit
    if (bigIntegers === 'number' || Number.isSafeInteger(Number(whole))) return Number(whole)
    return bigIntegers === 'string' ? `${whole}` : whole
  }

  const parsers = {
    stringFromBytes(bytes?: Uint8Array) {
      const text = bytes && decodeUtf8(bytes)
      if (text === undefined) return bytes?.slice()
      strings += 1
      return strings <= dictionaryMax && text.length < 100 ? intern(text) : text
    },
    jsonFromBytes: (bytes?: Uint8Array) =>
      bytes && parseJson(new TextDecoder().decode(bytes), { bigIntegers }),
    dateFromDays(raw: number | bigint | Uint8Array) {
      if (typeof raw === 'number') return new Date(raw * 86_400_000)
      if (typeof raw === 'bigint') return decodeDecimal(raw)
      return kind === 'interval' ? decodeInterval(raw) : decodeDecimal(decodeSigned(raw))
    },
  }
  return parsers
}

function decodeSigned(bytes: Uint8Array): bigint {
  let value = 0n
  for (const byte of bytes) value = (value << 8n) | BigInt(byte)
  return BigInt.asIntN(bytes.length * 8, value)
}

function decodeInterval(bytes: Uint8Array): object {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const [months, days, milliseconds] = [0, 4, 8].map((at) => view.getUint32(at, true))
  return { months, days, milliseconds }
}
