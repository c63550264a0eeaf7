/**
 * Joins bytes, and converts them to and from text. It uses no `Buffer`, because the protocols also run in browsers.
 */

/** Stays below the number of arguments that a call can take. */
const argumentsMax = 8_192
const hexPairs = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'))
const encoder = new TextEncoder()

/** The result owns its memory, which a `Buffer` from Node's pool does not. */
export function concatBytes(pieces: readonly ArrayLike<number>[]): Uint8Array {
  const bytes = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0))
  let at = 0
  for (const piece of pieces) {
    bytes.set(piece, at)
    at += piece.length
  }
  return bytes
}

/** @param data bytes, or text for its UTF-8. @returns lower-case digits. */
export function toHex(data: Uint8Array | string): string {
  let hex = ''
  for (const byte of typeof data === 'string' ? encoder.encode(data) : data) hex += hexPairs[byte]
  return hex
}

export function toBase64(bytes: Uint8Array): string {
  let binary = ''
  for (let at = 0; at < bytes.length; at += argumentsMax) {
    binary += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(at, at + argumentsMax))
  }
  return btoa(binary)
}

/** @throws {DOMException} the text is not Base64. */
export function fromBase64(text: string): Uint8Array {
  const binary = atob(text)
  const bytes = new Uint8Array(binary.length)
  for (let at = 0; at < binary.length; at++) bytes[at] = binary.charCodeAt(at)
  return bytes
}
