/**
 * Annotations for a bare JSON text, which has no envelope to hold them. They follow it as whitespace, so every JSON parser
 * reads the text as if they were absent: a mark, and then four characters for each byte of their UTF-8.
 */
import { requireLength } from '../../options/arguments.ts'
import { canonicalJson } from '../canonical-json.ts'
import { type EncodedJson, encodeJson, isPlainJson } from './encode.ts'
import { restore } from './restore.ts'

const digits = ' \t\n\r'
/** Nothing that formats JSON writes this. */
const mark = '\r\t\r \r\t\r '
const lookup = Array.from({ length: 256 }, (_, byte) =>
  [6, 4, 2, 0].map((shift) => digits[(byte >> shift) & 3]).join(''),
)
const encoder = new TextEncoder()
const decoder = new TextDecoder()

/** Any text as JSON whitespace. */
export function toBlanks(text: string): string {
  let blanks = ''
  for (const byte of encoder.encode(text)) blanks += lookup[byte]
  return blanks
}

export function fromBlanks(blanks: string): string {
  const bytes = new Uint8Array(blanks.length >> 2)
  for (let at = 0; at < 4 * bytes.length; at += 1) {
    bytes[at >> 2] = ((bytes[at >> 2] as number) << 2) | digits.indexOf(blanks.charAt(at))
  }
  return decoder.decode(bytes)
}

export const joinTypes = ({ text, types }: EncodedJson): string =>
  types === undefined ? text : text + mark + toBlanks(types)

export function splitTypes(joined: string): EncodedJson {
  if (joined.charCodeAt(joined.length - 1) > 32) return { text: joined }
  const text = joined.trimEnd()
  if (!joined.startsWith(mark, text.length)) return { text: joined }
  return { text, types: fromBlanks(joined.slice(text.length + mark.length)) }
}

/** As `encodeJson`, in one text. @throws {InvalidArgumentError} */
export function stringifyValue(subject: string, value: unknown): string | undefined {
  const encoded = encodeJson(subject, value)
  return encoded && joinTypes(encoded)
}

/**
 * As `stringifyValue`, with the members in the order of their names. `undefined` becomes `null`.
 * @throws {InvalidArgumentError} also if the text is longer than `lengthMax`.
 */
export function stringifySorted(subject: string, value: unknown, lengthMax: number): string {
  if (isPlainJson(value)) return canonicalJson(subject, value, lengthMax)
  const { text = 'null', types } = encodeJson(subject, value) ?? {}
  const joined = joinTypes({ text: canonicalJson(subject, JSON.parse(text), lengthMax), types })
  requireLength(subject, joined, lengthMax)
  return joined
}

/** Also reads plain JSON. @throws if the text is not JSON, or its annotations do not fit. */
export function parseValue(joined: string): unknown {
  const { text, types } = splitTypes(joined)
  return restore(JSON.parse(text), types)
}
