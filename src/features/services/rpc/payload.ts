/** Decodes an untrusted payload and validates it against its schema. */
import { isHoldfastError, SchemaMismatchError } from '../../../core/errors/errors.ts'
import { parseMaybeAsync, type Schema } from '../../../core/values/schema.ts'
import type { Codec } from './codec.ts'

/**
 * @returns the value, at once if the schema can (most can): a promise costs every call a tick.
 * @throws {SchemaMismatchError} not of the codec, or not of the schema.
 */
export function readPayload(
  codec: Codec,
  schema: Schema<unknown> | undefined,
  bytes: Uint8Array,
  subject: string,
): unknown | Promise<unknown> {
  let value: unknown
  try {
    value = codec.decode(bytes)
  } catch (cause) {
    const reason = isHoldfastError(cause) ? `: ${cause.message}` : ''
    throw new SchemaMismatchError(`${subject} cannot be decoded${reason}`, { cause })
  }
  return parseMaybeAsync(schema, value, subject)
}
