/**
 * A codec turns values into bytes and back. The hello names the one that both sides have; a request may ask
 * for the one of its service instead.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { type MisuseContext, reportMisuse } from '../../../core/options/misuse.ts'
import { findJsonLoss, type JsonLoss } from '../../../core/values/json-loss.ts'
import { isStackOverflow, nestingError, requireJsonDepth } from '../../../core/values/nesting.ts'
import { encodeWithPrefix, takeBytes } from './framing/buffer-pool.ts'

export interface Codec {
  /** 1 to 64 ASCII characters. Change it when the bytes change meaning. */
  readonly name: string
  /**
   * @param damaged is told of a part that will arrive as something else, such as a `Map` in JSON.
   * @throws {InvalidArgumentError} the value cannot be carried.
   */
  encode(value: unknown, damaged?: (damage: Damage) => void): Uint8Array
  /** Decodes untrusted bytes. It may throw anything if they are not in this format. */
  decode(bytes: Uint8Array): unknown
}

export interface Damage extends Omit<JsonLoss, 'becomes'> {
  readonly becomes: string
}

/**
 * The `damaged` of `encode`: warns once, or throws if the node is strict.
 * @param subject `input of bank/charge`.
 */
export function damageReporter(context: MisuseContext, subject: string): (damage: Damage) => void {
  return ({ path, what, becomes }) => {
    const found = path === '' ? `is ${what}` : `has ${what} at ${path}`
    reportMisuse(context, {
      event: 'valueNotJson',
      key: `${subject} ${what}`,
      message: `the ${subject} ${found}, which arrives as ${becomes}; convert it, or give the service a codec that carries it`,
      fields: { subject, path, what },
    })
  }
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

/**
 * JSON, and `bigint` beside it without loss: JSON numbers end at 2^53. Not carried: `undefined` inside
 * objects, functions, `Date` and typed arrays as such (they become what `JSON.stringify` makes of them).
 */
export const jsonCodec: Codec = {
  name: 'json/1',
  encode(value, damaged) {
    if (value === undefined) return Uint8Array.of(absent)
    let mode: number = plain
    let text: string | undefined
    try {
      text = JSON.stringify(value)
    } catch (cause) {
      if (isStackOverflow(cause)) throw nestingError('the value')
      // A bigint is rare, so the replacer that costs every call is tried second.
      mode = withBigints
      text = stringifyWithBigints(value, cause)
    }
    if (text === undefined) throw new InvalidArgumentError(`a ${typeof value} is not JSON`)
    requireJsonDepth('the value', value, text)
    const loss = damaged && findJsonLoss(value, text)
    if (loss !== undefined) damaged?.(loss)
    return encodeWithPrefix(mode, text)
  },
  decode(bytes) {
    const mode = bytes[0]
    if (mode === absent && bytes.length === 1) return undefined
    const text = decoder.decode(bytes.subarray(1))
    if (mode !== plain && mode !== withBigints)
      throw new InvalidArgumentError('the payload is not of the JSON codec')
    // Without a reviver, parsing does not recurse.
    const value: unknown = JSON.parse(text)
    requireJsonDepth('the value', value, text)
    return mode === plain ? value : JSON.parse(text, reviveBigint)
  },
}

const decoder = new TextDecoder('utf-8', { fatal: true })

function stringifyWithBigints(value: unknown, cause: unknown): string | undefined {
  try {
    return JSON.stringify(value, (_, part: unknown) =>
      typeof part === 'bigint' ? { $bigint: String(part) } : part,
    )
  } catch (error) {
    if (isStackOverflow(error)) throw nestingError('the value')
    throw new InvalidArgumentError(`the value is not JSON: ${errorMessage(cause)}`, { cause })
  }
}

/** Long digits cost quadratic time to parse, so their number is limited. */
const digitsMax = 1_000

function reviveBigint(_: string, part: unknown): unknown {
  if (typeof part !== 'object' || part === null) return part
  const digits: unknown = (part as Record<string, unknown>).$bigint
  if (typeof digits !== 'string' || Object.keys(part).length !== 1) return part
  return digits.length <= digitsMax && /^-?\d+$/.test(digits) ? BigInt(digits) : part
}
