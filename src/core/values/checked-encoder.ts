/**
 * Encodes a value for writing. If encoding changes it, both the original and the decoded value are validated, so that a writer
 * cannot store what every reader would reject, such as a `Date` that JSON turns into a string.
 */

import { InvalidArgumentError, isHoldfastError, SchemaMismatchError } from '../errors/errors.ts'
import { shownType } from '../options/arguments.ts'
import type { MisuseContext } from '../options/misuse.ts'
import type { Codec } from './codec.ts'
import { isNestingError } from './nesting.ts'
import { parseMaybeAsync, type Schema } from './schema.ts'
import { createSerializer } from './serializer.ts'

export interface EncodedValue {
  /** JSON of the value as given. The schema's defaults and transforms are applied by the reader. */
  readonly text: string
  /** The codec has changed the value, so only a reader with the codec can use the text. */
  readonly needsCodec: boolean
}

/**
 * Reads the value within the call, so later mutations do not count. Returns a promise only if the schema does.
 * @throws {SchemaMismatchError | InvalidArgumentError} it does not match, or cannot be encoded.
 */
export type CheckedEncoder = (value: unknown) => EncodedValue | Promise<EncodedValue>

export interface EncoderOptions {
  readonly schema?: Schema<unknown> | undefined
  readonly codec?: Codec | undefined
}

/** Also ends the walk of a cyclic value. */
const depthMax = 64

/** @param subject for messages: `payload of queue "orders"`. */
export function checkedEncoder(
  context: MisuseContext,
  subject: string,
  { schema, codec }: EncoderOptions,
): CheckedEncoder {
  let needsCodec = false
  const trackingCodec: Codec | undefined = codec && {
    encode(value) {
      const json = codec.encode(value)
      needsCodec = json !== value
      return json
    },
    decode: (stored) => codec.decode(stored),
  }
  const values = createSerializer(context, subject, trackingCodec)

  function encode(value: unknown): EncodedValue {
    const text = values.stringify(value)
    if (text !== undefined) return { text, needsCodec }
    throw new InvalidArgumentError(`${subject} is ${shownType(value)}; expected a JSON value`)
  }
  if (schema === undefined) return encode

  function throwRoundTripMismatch(cause: unknown): never {
    if (!isHoldfastError(cause) || cause.code !== 'schema-mismatch') throw cause
    const advice =
      codec === undefined
        ? 'It matches only before it is stored as JSON, where a Date becomes a string. Use a schema that accepts the JSON form, such as z.coerce.date(), or the lossless codec where the feature has the option codec'
        : 'It matches only before the codec has encoded and decoded it'
    throw new SchemaMismatchError(`${cause.message}. ${advice}`, { cause, details: cause.details })
  }

  function checkRoundTrip(encoded: EncodedValue): EncodedValue | Promise<EncodedValue> {
    try {
      const parsed = parseMaybeAsync(schema, values.parse(encoded.text), subject)
      return parsed instanceof Promise
        ? parsed.then(() => encoded, throwRoundTripMismatch)
        : encoded
    } catch (error) {
      return throwRoundTripMismatch(error)
    }
  }

  return (value) => {
    let encoded: EncodedValue
    try {
      encoded = encode(value)
    } catch (error) {
      if (isNestingError(error)) throw error
      // A schema error names the faulty field, so it takes precedence.
      return andThen(parseMaybeAsync(schema, value, subject), () => {
        throw error
      })
    }
    if (!encoded.needsCodec && isPlainJson(value, 0)) {
      return andThen(parseMaybeAsync(schema, values.parse(encoded.text), subject), () => encoded)
    }
    return andThen(parseMaybeAsync(schema, value, subject), () => checkRoundTrip(encoded))
  }
}

function andThen(parsed: unknown, next: () => EncodedValue | Promise<EncodedValue>) {
  return parsed instanceof Promise ? parsed.then(next) : next()
}

/** Whether `JSON.parse(JSON.stringify(value))` equals the value. */
function isPlainJson(value: unknown, depth: number): boolean {
  if (typeof value === 'number') return Number.isFinite(value)
  if (typeof value !== 'object') return typeof value === 'string' || typeof value === 'boolean'
  if (value === null) return true
  if (depth >= depthMax) return false
  const isList = Array.isArray(value)
  const prototype: unknown = Object.getPrototypeOf(value)
  // Not `=== Object.prototype`: values also come from other realms, such as Jest's.
  if (!isList && prototype !== null && Object.getPrototypeOf(prototype) !== null) return false
  for (const member of isList ? value : Object.values(value)) {
    if (!isPlainJson(member, depth + 1)) return false
  }
  return true
}
