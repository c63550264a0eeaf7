/**
 * HalfSipHash-2-4 with 64 bits of output: a keyed hash made of 32-bit operations, which are fast in JavaScript. An attacker
 * without the key cannot choose colliding inputs. (J.-P. Aumasson, D. J. Bernstein, "SipHash: a fast short-input PRF", 2012;
 * the half-width variant is in the authors' reference code.)
 *
 * Placements depend on it, so the same text and key must give the same hash in every version and on every machine.
 */

/** 64 bits as two numbers from 0 to 2^32 − 1. */
export interface Hash64 {
  readonly high: number
  readonly low: number
}

/**
 * One loop takes the blocks and then makes the two halves of the result, so that the state stays in registers.
 * @param key 64 bits; the low half first in the bytes of the reference code.
 */
export function halfSipHash(bytes: Uint8Array, length: number, key: Hash64): Hash64 {
  let v0 = key.low | 0
  let v1 = key.high ^ 0xee
  let v2 = 0x6c796765 ^ key.low
  let v3 = 0x74656462 ^ key.high
  let low = 0
  const blocks = (length >>> 2) + 1
  for (let step = 0; step < blocks + 2; step++) {
    const block = step < blocks ? blockAt(bytes, length, step * 4) : 0
    v3 ^= block
    if (step === blocks) v2 ^= 0xee
    if (step > blocks) {
      low = v1 ^ v3
      v1 ^= 0xdd
    }
    for (let rounds = step < blocks ? 2 : 4; rounds > 0; rounds--) {
      v0 = (v0 + v1) | 0
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0
      v0 = (v0 << 16) | (v0 >>> 16)
      v2 = (v2 + v3) | 0
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2
      v0 = (v0 + v3) | 0
      v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0
      v2 = (v2 + v1) | 0
      v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2
      v2 = (v2 << 16) | (v2 >>> 16)
    }
    v0 ^= block
  }
  return { high: (v1 ^ v3) >>> 0, low: low >>> 0 }
}

/** Four bytes, the lowest first. The last block has what is left, and the length. */
function blockAt(bytes: Uint8Array, length: number, at: number): number {
  if (at + 4 <= length) {
    const low = (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8)
    return low | ((bytes[at + 2] ?? 0) << 16) | ((bytes[at + 3] ?? 0) << 24)
  }
  let rest = length << 24
  for (let next = at; next < length; next++) rest |= (bytes[next] ?? 0) << (8 * (next - at))
  return rest
}

export type TextHash = (text: string) => Hash64

const bufferBytes = 512
/** `holdfast`, read as two words. */
const defaultKey: Hash64 = { high: 0x74736166, low: 0x646c6f68 }

/** @param seed any text, the same in all processes that must agree. Without it, a fixed key is used. */
export function textHash(seed?: string): TextHash {
  const encoder = new TextEncoder()
  const buffer = new Uint8Array(bufferBytes)
  const keyed =
    (key: Hash64): TextHash =>
    (text) => {
      const length = writeAscii(text, buffer)
      if (length !== undefined) return halfSipHash(buffer, length, key)
      const bytes = encoder.encode(text)
      return halfSipHash(bytes, bytes.length, key)
    }
  return keyed(seed === undefined ? defaultKey : keyed(defaultKey)(seed))
}

/**
 * A fast path for ASCII keys.
 * @returns the length, or `undefined` if the text is not ASCII or too long.
 */
function writeAscii(text: string, buffer: Uint8Array): number | undefined {
  const { length } = text
  if (length > buffer.length) return undefined
  for (let at = 0; at < length; at++) {
    const code = text.charCodeAt(at)
    if (code > 127) return undefined
    buffer[at] = code
  }
  return length
}
