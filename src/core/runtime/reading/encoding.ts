/**
 * Text in files that users supply, decoded as the WHATWG Encoding Standard says: by the byte order mark, else by the encoding
 * that the user named, else as UTF-8. Nothing is inferred from the content.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { lazyModule } from '../lazy-module.ts'

/** How many bytes of a file's start the readers look at, if it has that many. */
export const headBytes: number = 2 ** 16

export interface Decoder {
  decode(bytes?: Uint8Array, options?: { stream?: boolean }): string
}

export interface Encoding {
  /** The standard's name, in lower case. */
  readonly name: string
  /** The decoder keeps byte order marks. A `fatal` one throws at bad bytes, and another gives U+FFFD. */
  createDecoder(options: { readonly fatal: boolean }): Decoder
}

export const utf8: Encoding = {
  name: 'utf-8',
  createDecoder: ({ fatal }) => new TextDecoder('utf-8', { fatal, ignoreBOM: true }),
}

/**
 * Node's own decoder departs from the standard: it misreads the 8,822 additional syllables of Korean Windows (`euc-kr`) and the Hong
 * Kong characters of `big5`, and it differs on invalid bytes in `shift_jis` and `euc-jp`.
 */
const otherEncodings = lazyModule(() => import('@exodus/bytes/encoding.js'))

/** @param head the first bytes of the file. @param named from `resolveEncoding`. */
export async function encodingOf(head: Uint8Array, named = 'utf-8'): Promise<Encoding> {
  const name = byteOrderMark(head)?.encoding ?? named
  if (name === 'utf-8') return utf8
  const { TextDecoder } = await otherEncodings()
  return { name, createDecoder: ({ fatal }) => new TextDecoder(name, { fatal, ignoreBOM: true }) }
}

const marks = [
  { encoding: 'utf-8', bytes: [0xef, 0xbb, 0xbf] },
  { encoding: 'utf-16le', bytes: [0xff, 0xfe] },
  { encoding: 'utf-16be', bytes: [0xfe, 0xff] },
]

export function byteOrderMark(
  head: Uint8Array,
): { readonly encoding: string; readonly bytes: readonly number[] } | undefined {
  return marks.find(({ bytes }) => bytes.every((byte, at) => head[at] === byte))
}

/** Whether a line feed is more than the byte 10, so that the bytes cannot be cut into lines before they are decoded. */
export const isWide = (encoding: string): boolean => encoding.startsWith('utf-16')

/** @returns the standard name for a label such as `latin1` or `UTF8`. @throws {InvalidArgumentError} */
export function resolveEncoding(subject: string, label: string): string {
  try {
    return new TextDecoder(label).encoding
  } catch (cause) {
    throw new InvalidArgumentError(
      `${subject} is "${label}"; expected an encoding such as utf-8, gbk, windows-1252 or utf-16le`,
      { cause },
    )
  }
}

/** Decodes whole characters. @returns `undefined` if the bytes are not text in the encoding. */
export type Decode = (bytes: Uint8Array) => string | undefined

export function strictDecode(encoding: Encoding): Decode {
  const decoder = encoding.createDecoder({ fatal: true })
  return (bytes) => {
    try {
      return decoder.decode(bytes)
    } catch {
      return undefined // the caller reports the place
    }
  }
}

/** One character for each byte, so that positions in the text are positions in the bytes. */
export const latin1 = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')

/**
 * ASCII in UTF-16 without a byte order mark is also valid UTF-8, with NUL between its characters, so no decoder rejects it.
 * Readers check for this where the user has named no encoding.
 */
export const hasInterleavedNul = (text: string): boolean => /\0[^\0]\0[^\0]\0/.test(text)

/** For messages: "the line is not …". */
export const describeEncoding = ({ name }: Encoding): string => name.toUpperCase()
