/**
 * A slab allocator for small buffers, because a separate buffer for each small message is costly to collect. Copy (`slice`)
 * any bytes that are kept for long, or they keep their whole slab alive.
 */
const poolBytes = 65_536
const pieceBytesMax = 8_192

const encoder = new TextEncoder()
let pool = new ArrayBuffer(0)
let at = poolBytes

/** The content is undefined, so the caller must write all of it. */
export function takeBytes(length: number): Uint8Array {
  if (length > pieceBytesMax) return new Uint8Array(length)
  reserve(length)
  const from = at
  at += length
  return new Uint8Array(pool, from, length)
}

/** Encodes the text as UTF-8 after one prefix byte. */
export function encodeWithPrefix(prefix: number, text: string): Uint8Array {
  if (text.length > pieceBytesMax) {
    const bytes = encoder.encode(`\0${text}`)
    bytes[0] = prefix
    return bytes
  }
  // Three bytes per UTF-16 unit is the most UTF-8 needs.
  reserve(1 + text.length * 3)
  const from = at
  at += 1 + encoder.encodeInto(text, new Uint8Array(pool, from + 1)).written
  const bytes = new Uint8Array(pool, from, at - from)
  bytes[0] = prefix
  return bytes
}

function reserve(length: number): void {
  if (poolBytes - at > length) return
  pool = new ArrayBuffer(poolBytes)
  at = 0
}
