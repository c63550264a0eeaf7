/**
 * Converts a user's value to stored JSON text and back. The text is immutable, and each `parse` returns a new copy.
 */

import { errorMessage } from '../errors/describe-error.ts'
import { FormatTooNewError, InvalidArgumentError, SchemaMismatchError } from '../errors/errors.ts'
import { type MisuseContext, reportMisuse } from '../options/misuse.ts'
import type { Codec } from './codec.ts'
import { findJsonLoss } from './json-loss.ts'
import { isStackOverflow, nestingError, requireEncodedDepth, requireJsonDepth } from './nesting.ts'

export interface Serializer {
  /**
   * Warns once if JSON would lose a part of the value.
   * @returns `undefined` where `JSON.stringify` does: for `undefined`, a function or a symbol.
   * @throws {InvalidArgumentError} the value cannot be encoded or is nested too deeply, or a part would be lost and the node is strict.
   */
  stringify(value: unknown): string | undefined
  /** @throws {SchemaMismatchError} the text is not JSON, or the codec cannot decode it. */
  parse(text: string): unknown
  /** As `stringify`, for a value that is embedded in a record: a JSON value that shares nothing with `value`. */
  encode(value: unknown): unknown
  /** For the user's code: a copy that shares nothing with `stored`. @throws {SchemaMismatchError} */
  decode(stored: unknown): unknown
  /**
   * For records that do not note their codec. @returns `stored`.
   * @throws {FormatTooNewError} the lossless codec wrote it, and this process has no codec.
   */
  requireReadable(stored: unknown): unknown
}

/** @param subject for messages: `the payload of queue "orders"`. */
export function createSerializer(
  context: MisuseContext,
  subject: string,
  codec?: Codec,
): Serializer {
  function stringify(value: unknown): string | undefined {
    let json: unknown
    let text: string | undefined
    try {
      json = codec === undefined ? value : codec.encode(value)
      text = JSON.stringify(json)
    } catch (cause) {
      if (isStackOverflow(cause)) throw nestingError(subject)
      const form = codec === undefined ? 'is not JSON' : 'cannot be encoded'
      throw new InvalidArgumentError(`${subject} ${form}: ${errorMessage(cause)}`, { cause })
    }
    if (text === undefined) return undefined
    // A codec may flatten the value.
    if (json !== value) requireEncodedDepth(subject, value, text)
    requireJsonDepth(subject, json, text)
    checkJson(context, subject, json, text)
    return text
  }

  function parse(text: string): unknown {
    try {
      const json: unknown = JSON.parse(text)
      return codec === undefined ? json : codec.decode(json)
    } catch (cause) {
      throw new SchemaMismatchError(`${subject} cannot be read: ${errorMessage(cause)}`, { cause })
    }
  }

  return {
    stringify,
    parse,
    requireReadable(stored) {
      const isEncoded =
        typeof Object(stored).$devalue === 'string' && Object.keys(stored as object).length === 1
      if (codec !== undefined || !isEncoded) return stored
      throw new FormatTooNewError(`${subject} was stored with a codec; set the same codec here`)
    },
    encode(value) {
      const text = stringify(value)
      return text === undefined ? undefined : JSON.parse(text)
    },
    decode(stored) {
      const isShareable =
        stored === undefined || (codec === undefined && typeof stored !== 'object')
      return isShareable ? stored : parse(JSON.stringify(stored))
    },
  }
}

/**
 * For code that calls `JSON.stringify` itself.
 * @param text `JSON.stringify(value)`.
 * @throws {InvalidArgumentError} a part of the value is lost and the node is strict.
 */
export function checkJson(
  context: MisuseContext,
  subject: string,
  value: unknown,
  text: string,
): void {
  const loss = findJsonLoss(value, text)
  if (loss === undefined) return
  const { path, what, becomes } = loss
  const problem = path === '' ? `is ${what}` : `has ${what} at ${path}`
  reportMisuse(context, {
    event: 'valueNotJson',
    key: `${subject} ${what}`,
    message: `${subject} ${problem}, which JSON turns into ${becomes}; convert it, or use the lossless codec where the feature has the option codec`,
    fields: { subject, path, what },
  })
}
