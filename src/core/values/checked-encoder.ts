/**
 * Encodes a value for writing. If encoding changes it, both the original and the decoded value are validated, so that a writer
 * cannot store what every reader would reject, such as an instance of a class, which comes back as its fields.
 */

import { InvalidArgumentError, isHoldfastError, SchemaMismatchError } from '../errors/errors.ts'
import { shownType } from '../options/arguments.ts'
import type { Codec } from './codec.ts'
import { isPlainJson } from './json/encode.ts'
import { isNestingError } from './nesting.ts'
import { parseMaybeAsync, type Schema } from './schema.ts'
import { createSerializer, type EncodedValue } from './serializer.ts'

/**
 * Reads the value within the call, so later mutations do not count. It is stored as given: the reader applies the schema's
 * defaults and transforms. Returns a promise only if the schema does.
 * @throws {SchemaMismatchError | InvalidArgumentError} it does not match, or cannot be encoded.
 */
export type CheckedEncoder = (value: unknown) => EncodedValue | Promise<EncodedValue>

export interface EncoderOptions {
  readonly schema?: Schema<unknown> | undefined
  readonly codec?: Codec | undefined
}

/** @param subject for messages: `payload of queue "orders"`. */
export function checkedEncoder(subject: string, { schema, codec }: EncoderOptions): CheckedEncoder {
  const values = createSerializer(subject, codec)

  function encode(value: unknown): EncodedValue {
    const encoded = values.stringify(value)
    if (encoded !== undefined) return encoded
    throw new InvalidArgumentError(`${subject} is ${shownType(value)}; expected a JSON value`)
  }
  if (schema === undefined) return encode

  function throwRoundTripMismatch(cause: unknown): never {
    if (!isHoldfastError(cause) || cause.code !== 'schema-mismatch') throw cause
    const advice =
      codec === undefined
        ? 'It matches only before it is stored, when an instance of a class becomes its toJSON() or its fields. Use a schema that accepts those'
        : 'It matches only before the codec has encoded and decoded it'
    throw new SchemaMismatchError(`${cause.message}. ${advice}`, { cause, details: cause.details })
  }

  function checkRoundTrip(encoded: EncodedValue): EncodedValue | Promise<EncodedValue> {
    try {
      const parsed = parseMaybeAsync(schema, values.parse(encoded), subject)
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
    if (!encoded.needsCodec && isPlainJson(value)) {
      return andThen(parseMaybeAsync(schema, values.parse(encoded), subject), () => encoded)
    }
    return andThen(parseMaybeAsync(schema, value, subject), () => checkRoundTrip(encoded))
  }
}

function andThen(parsed: unknown, next: () => EncodedValue | Promise<EncodedValue>) {
  return parsed instanceof Promise ? parsed.then(next) : next()
}
