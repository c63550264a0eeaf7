/**
 * Character encodings of files that users supply: detection from the first bytes, and decoding.
 *
 * A file without a byte order mark is UTF-8, unless it has the zero bytes of UTF-16. If its start has no multi-byte UTF-8
 * character, a line that is not UTF-8 is read as Windows-1252, provided that it looks like Western European text.
 */
import { InvalidArgumentError } from '../../errors.ts'

/** How many bytes `detectEncoding` and `detectContainer` should see, if the file has that many. */
export const headBytes: number = 2 ** 16

/** The encoding of a file whose start does not tell these two apart. Each line is decided by itself. */
export const utf8OrWindows1252 = 'utf-8 or windows-1252'

export interface DetectedEncoding {
  /** A name of the WHATWG Encoding Standard, `utf-32le`, `utf-32be`, or `utf8OrWindows1252`. */
  readonly encoding: string
  /** The length of the byte order mark. */
  readonly markBytes: number
}

const marks: readonly (readonly [string, readonly number[]])[] = [
  ['utf-8', [0xef, 0xbb, 0xbf]],
  ['utf-32le', [0xff, 0xfe, 0, 0]],
  ['utf-32be', [0, 0, 0xfe, 0xff]],
  ['utf-16le', [0xff, 0xfe]],
  ['utf-16be', [0xfe, 0xff]],
]

/** The characters 0x80 to 0x9f. Node 20's TextDecoder reads them as Latin-1, which loses the euro sign. */
const windows1252 = '€\x81‚ƒ„…†‡ˆ‰Š‹Œ\x8dŽ\x8f\x90‘’“”•–—˜™š›œ\x9džŸ'
/** Unassigned bytes, the long runs of Cyrillic, Greek and East Asian encodings, or a UTF-8 character. */
const notWestern =
  /[\x81\x8d\x8f\x90\x9d]|[\x80-\xff]{5}|[\xc0-\xff]{4}|[\xc2\xc3][\x80-\xbf]|\xe2[\x80-\xbf]{2}/
const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/** @param named the encoding that the user named. A byte order mark overrides it, as in a browser. */
export function detectEncoding(head: Uint8Array, named?: string): DetectedEncoding {
  for (const [encoding, mark] of marks) {
    if (mark.every((byte, at) => head[at] === byte)) return { encoding, markBytes: mark.length }
  }
  const sample = head.subarray(0, headBytes)
  const encoding =
    named ?? detectUtf16(sample) ?? (hasUtf8Character(sample) ? 'utf-8' : utf8OrWindows1252)
  return { encoding, markBytes: 0 }
}

/** Whether a line feed is more than the byte 10, so that the bytes cannot be cut into lines before they are decoded. */
export const isWide = (encoding: string): boolean => /^utf-(16|32)/.test(encoding)

/** @returns the standard name for a label such as `latin1` or `UTF8`. @throws {InvalidArgumentError} */
export function resolveEncoding(subject: string, label: string): string {
  try {
    return new TextDecoder(label).encoding
  } catch (cause) {
    throw new InvalidArgumentError(
      `${subject} is "${label}"; expected an encoding such as utf-8, utf-16le, windows-1252 or shift_jis`,
      { cause },
    )
  }
}

/** ASCII characters have a zero byte in UTF-16, always on the same side. */
function detectUtf16(head: Uint8Array): string | undefined {
  const units = Math.min(head.length, 4_096) >> 1
  let little = 0
  let big = 0
  for (let at = 0; at < units * 2; at += 2) {
    if (head[at] !== 0 && head[at + 1] === 0) little += 1
    if (head[at] === 0 && head[at + 1] !== 0) big += 1
  }
  if (Math.max(little, big) < Math.max(2, units / 10)) return undefined
  if (little > 4 * big) return 'utf-16le'
  return big > 4 * little ? 'utf-16be' : undefined
}

function hasUtf8Character(head: Uint8Array): boolean {
  if (tryDecode(utf8, head)?.length === head.length) return false
  return latin1(head)
    .split(/[\r\n]/)
    .some((line) => /[\x80-\xff]/.test(line) && tryDecode(utf8, bytesOfLatin1(line)) !== undefined)
}

const bytesOfLatin1 = (text: string): Uint8Array =>
  Uint8Array.from(text, (character) => character.charCodeAt(0))

/** One character for each byte, so that positions in the text are positions in the bytes. */
export function latin1(bytes: Uint8Array): string {
  const ascii = tryDecode(utf8, bytes)
  if (ascii?.length === bytes.length) return ascii
  let text = ''
  for (let at = 0; at < bytes.length; at += 8_192) {
    text += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(at, at + 8_192))
  }
  return text
}

const fromWindows1252 = (text: string): string =>
  text.replace(/[\x80-\x9f]/g, (character) => windows1252.charAt(character.charCodeAt(0) - 0x80))

function tryDecode(decoder: { decode(bytes: Uint8Array): string }, bytes: Uint8Array) {
  try {
    return decoder.decode(bytes)
  } catch {
    return undefined // the caller reports the line
  }
}

function fromUtf32(bytes: Uint8Array, isLittle: boolean): string | undefined {
  if (bytes.length % 4 !== 0) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let text = ''
  for (let at = 0; at < bytes.length; at += 4) {
    const point = view.getUint32(at, isLittle)
    if (point > 0x10ffff) return undefined
    text += String.fromCodePoint(point)
  }
  return text
}

/** Decodes whole characters. @returns `undefined` if the bytes are not text in the encoding. */
export type Decode = (bytes: Uint8Array) => string | undefined

/** With `utf8OrWindows1252`, give it one line at a time. */
export function createDecoder(encoding: string): Decode {
  if (encoding === 'windows-1252') return (bytes) => fromWindows1252(latin1(bytes))
  if (encoding.startsWith('utf-32')) return (bytes) => fromUtf32(bytes, encoding === 'utf-32le')
  if (encoding !== utf8OrWindows1252) {
    const decoder = new TextDecoder(encoding, { fatal: true, ignoreBOM: true })
    return (bytes) => tryDecode(decoder, bytes)
  }
  return (bytes) => {
    const text = tryDecode(utf8, bytes)
    if (text !== undefined) return text
    const raw = latin1(bytes)
    return notWestern.test(raw) ? undefined : fromWindows1252(raw)
  }
}

/** For messages: "the line is not …". */
export const describeEncoding = (encoding: string): string =>
  encoding === utf8OrWindows1252
    ? 'UTF-8 or Windows-1252'
    : encoding.replace(/^utf.*/, (name) => name.toUpperCase())
