/**
 * The encodings in which a text can hide another: JSON, escapes, annotations, Base64 and compression. Stored data does not always
 * say which it has, so they are recognised by their content.
 */
import { brotliDecompressSync, gunzipSync, inflateSync } from 'node:zlib'
import { fromBlanks, splitTypes } from '../../../core/values/json/text.ts'

const decompressedBytesMax = 32 * 2 ** 20
const decoder = new TextDecoder()

/** @returns the names, strings, numbers and annotations of a JSON text, or `undefined` if it is none. */
export function partsOfJson(text: string): readonly (string | Uint8Array)[] | undefined {
  if (!/^\s*[[{"]|\s{8}$/.test(text.length > 64 ? text.slice(0, 32) + text.slice(-32) : text))
    return undefined
  const pending: unknown[] = []
  try {
    pending.push(JSON.parse(text))
  } catch {
    return undefined
  }
  const parts: (string | Uint8Array)[] = []
  const blanks = text.slice(text.trimEnd().length)
  if (blanks.length >= 8) parts.push(splitTypes(text).types ?? fromBlanks(blanks))
  let hasRounded = false
  while (pending.length > 0) {
    const value = pending.pop()
    if (typeof value === 'string') parts.push(value)
    else if (typeof value === 'number') {
      parts.push(String(value))
      hasRounded ||= Math.abs(value) > Number.MAX_SAFE_INTEGER
    } else if (isBufferJson(value)) parts.push(Uint8Array.from(value.data))
    else if (typeof value === 'object' && value !== null) {
      if (!Array.isArray(value)) for (const name of Object.keys(value)) parts.push(name)
      for (const member of Object.values(value)) pending.push(member)
    }
  }
  return hasRounded ? parts.concat(text.match(/(?<=[:,[]\s*)-?\d{16,}/g) ?? []) : parts
}

function isBufferJson(value: unknown): value is { readonly data: readonly number[] } {
  const { type, data } = Object(value)
  return type === 'Buffer' && Array.isArray(data) && data.every(Number.isInteger)
}

/** The text without the escapes of JSON and of URLs, where that differs. An error message may quote either. */
export function unescapedForms(text: string): readonly string[] {
  const forms: string[] = []
  if (text.includes('\\'))
    forms.push(text.replace(/\\(u[\da-fA-F]{4}|["\\/bfnrt])/g, (code) => JSON.parse(`"${code}"`)))
  if (/%[\da-f]{2}/i.test(text)) forms.push(text.replace(/(%[\da-f]{2})+/gi, decodePercents))
  // A form writes a space as a plus.
  if (text.includes('+') && /(^|[?&])[\w.%[\]-]+=[^&=\s]*\+[^=]*(&|$)/.test(text.slice(0, 65_536)))
    forms.push(text.replaceAll('+', ' '))
  return forms.filter((form) => form !== text)
}

function decodePercents(run: string): string {
  const bytes = run.slice(1).split('%')
  return decoder.decode(Uint8Array.from(bytes, (hex) => Number.parseInt(hex, 16)))
}

/** The bytes of each run of characters that may be Base64, also within a data URL or a JSON Web Token. */
export function* base64Runs(text: string): Iterable<Uint8Array> {
  for (const [run] of text.matchAll(/[\w+/-]{7,}/g)) {
    // Names, numbers and hexadecimal digests.
    if (!/[A-Z]/.test(run) || run.length % 4 === 1) continue
    const standard = run.replaceAll('-', '+').replaceAll('_', '/')
    yield Uint8Array.fromBase64(standard.padEnd(Math.ceil(run.length / 4) * 4, '='))
  }
}

/**
 * @param mayBeBrotli Brotli has no signature, so it is only tried on a hint.
 * @returns `undefined` if the bytes are not compressed.
 */
export function decompress(
  bytes: Uint8Array,
  mayBeBrotli: boolean,
): Uint8Array | 'unreadable' | undefined {
  const [first = 0, second = 0, third, fourth] = bytes
  const isZstd = first === 0x28 && second === 0xb5 && third === 0x2f && fourth === 0xfd
  if (isZstd) return 'unreadable'
  let method = mayBeBrotli ? brotliDecompressSync : undefined
  if (first === 0x1f && second === 0x8b) method = gunzipSync
  if (first === 0x78 && (first * 256 + second) % 31 === 0) method = inflateSync
  try {
    return method?.(bytes, { maxOutputLength: decompressedBytesMax })
  } catch (error) {
    return Object(error).code === 'ERR_BUFFER_TOO_LARGE' ? 'unreadable' : undefined
  }
}
