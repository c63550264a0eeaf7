/**
 * Joins bytes, and shows them as hexadecimal. It uses no `Buffer`, because the protocols also run in browsers.
 */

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
  return (typeof data === 'string' ? encoder.encode(data) : data).toHex()
}
