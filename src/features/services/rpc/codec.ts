/**
 * A codec turns values into bytes and back. The hello names the one that both sides have; a request may ask
 * for the one of its service instead.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { encodeJson } from '../../../core/values/json/encode.ts'
import { restore } from '../../../core/values/json/restore.ts'
import { joinTypes, splitTypes } from '../../../core/values/json/text.ts'
import { requireEncodedDepth, requireJsonDepth } from '../../../core/values/nesting.ts'
import { encodeWithPrefix, takeBytes } from './framing/buffer-pool.ts'

export interface Codec {
  /** 1 to 64 ASCII characters. Change it when the bytes change meaning. */
  readonly name: string
  /** @throws {InvalidArgumentError} a part of the value would be lost. */
  encode(value: unknown): Uint8Array
  /** Decodes untrusted bytes. It may throw anything if they are not in this format. */
  decode(bytes: Uint8Array): unknown
}

/** The first byte of a payload. */
export const payloadFormat = {
  plain: 0,
  /** Somewhere in the JSON stands `{"$bigint":"…"}` for a bigint. */
  withBigints: 1,
  /** No value: `undefined`. */
  absent: 2,
  msgpack: 3,
  /** Another payload, compressed. */
  gzip: 4,
} as const

const { plain, withBigints, absent } = payloadFormat

export function withFormat(format: number, body: Uint8Array): Uint8Array {
  const bytes = takeBytes(1 + body.length)
  bytes[0] = format
  bytes.set(body, 1)
  return bytes
}

/** JSON, followed by the annotations that restore dates, collections and bytes. */
export const jsonCodec: Codec = {
  name: 'json/1',
  encode(value) {
    let mode: number = plain
    const encoded = encodeJson('the value', value, {
      bigintJson(digits) {
        mode = withBigints
        return { $bigint: digits }
      },
    })
    return encoded ? encodeWithPrefix(mode, joinTypes(encoded)) : Uint8Array.of(absent)
  },
  decode(bytes) {
    const mode = bytes[0]
    if (mode === absent && bytes.length === 1) return undefined
    const { text, types } = splitTypes(decoder.decode(bytes.subarray(1)))
    if (mode !== plain && mode !== withBigints)
      throw new InvalidArgumentError('the payload is not of the JSON codec')
    // Without a reviver, parsing does not recurse.
    const value: unknown = JSON.parse(text)
    requireJsonDepth('the value', value, text)
    if (types === undefined) return mode === plain ? value : JSON.parse(text, reviveBigint)
    const restored = restore(value, types)
    requireEncodedDepth('the value', restored, types)
    return restored
  },
}

const decoder = new TextDecoder('utf-8', { fatal: true })

/** Long digits cost quadratic time to parse, so their number is limited. */
const digitsMax = 1_000

/** For the payloads of 0.6, which have no annotations. */
function reviveBigint(_: string, part: unknown): unknown {
  if (typeof part !== 'object' || part === null) return part
  const digits: unknown = (part as Record<string, unknown>).$bigint
  if (typeof digits !== 'string' || Object.keys(part).length !== 1) return part
  return digits.length <= digitsMax && /^-?\d+$/.test(digits) ? BigInt(digits) : part
}
