/**
 * Converts a user's value to its stored form and back, with the codec of a feature if it has one.
 */

import { errorMessage } from '../errors/describe-error.ts'
import { FormatTooNewError, InvalidArgumentError, SchemaMismatchError } from '../errors/errors.ts'
import type { Codec } from './codec.ts'
import { copyJsonOf, embed, typesOf } from './json/embedded.ts'
import {
  copyPlainJson,
  type EncodedJson,
  encodeJson,
  jsonForOthers,
  requireJsonForOthers,
} from './json/encode.ts'
import { restore } from './json/restore.ts'
import { isStackOverflow, nestingError, requireEncodedDepth } from './nesting.ts'

export interface EncodedValue extends EncodedJson {
  /** The codec has changed the value, so only a reader with the codec can use the text. */
  readonly needsCodec?: boolean | undefined
}

export interface Serializer {
  /**
   * @returns `undefined` for `undefined`.
   * @throws {InvalidArgumentError} a part would be lost, or the value is nested too deeply.
   */
  stringify(value: unknown): EncodedValue | undefined
  /** Gives a new copy each time. @throws {SchemaMismatchError} it is not JSON, or the codec cannot decode it. */
  parse(encoded: EncodedJson): unknown
  /** As `stringify`, for a value that is embedded in a record. The result shares nothing with `value`. */
  encode(value: unknown): unknown
  /** For the user's code: a copy that shares nothing with `stored`. @throws {SchemaMismatchError} */
  decode(stored: unknown): unknown
  /**
   * For records that do not note their codec. @returns `stored`.
   * @throws {FormatTooNewError} the lossless codec wrote it, and this process has no codec.
   */
  requireReadable(stored: unknown): unknown
}

/**
 * @param subject for messages: `the payload of queue "orders"`.
 * @param isSentOn the value goes to another program later, so what JSON would drop is refused now.
 */
export function createSerializer(subject: string, codec?: Codec, isSentOn = false): Serializer {
  function stringify(value: unknown): EncodedValue | undefined {
    if (isSentOn) requireJsonForOthers(subject, value)
    if (codec === undefined) return encodeJson(subject, value)
    let json: unknown
    try {
      json = codec.encode(value)
    } catch (cause) {
      if (isStackOverflow(cause)) throw nestingError(subject)
      throw new InvalidArgumentError(`${subject} cannot be encoded: ${errorMessage(cause)}`, {
        cause,
      })
    }
    if (json === value) return encodeJson(subject, value)
    const text = jsonForOthers(`${subject}, after its codec,`, json)
    if (text === undefined) return undefined
    // A codec may flatten the value.
    requireEncodedDepth(subject, value, text)
    return { text, needsCodec: true }
  }

  function read(copyJson: () => unknown, types: string | undefined): unknown {
    try {
      const value = restore(copyJson(), types)
      return codec === undefined ? value : codec.decode(value)
    } catch (cause) {
      throw unreadableError(subject, cause)
    }
  }

  return {
    stringify,
    parse: ({ text, types }) => read(() => JSON.parse(text), types),
    requireReadable(stored) {
      const isEncoded =
        typeof Object(stored).$devalue === 'string' && Object.keys(stored as object).length === 1
      if (codec !== undefined || !isEncoded) return stored
      throw new FormatTooNewError(`${subject} was stored with a codec; set the same codec here`)
    },
    encode(value) {
      const plain = codec === undefined ? copyIfPlain(value) : undefined
      if (plain !== undefined) return plain
      const encoded = stringify(value)
      return encoded && embed(encoded)
    },
    decode(stored) {
      const isShareable =
        stored === undefined || (codec === undefined && typeof stored !== 'object')
      return isShareable ? stored : read(() => copyJsonOf(stored), typesOf(stored))
    },
  }
}

function copyIfPlain(value: unknown): unknown {
  try {
    return copyPlainJson(value)
  } catch {
    return undefined // a getter has thrown, which `stringify` reports
  }
}

/** For a reader without a codec that has just parsed `json`, which is changed in place. @throws {SchemaMismatchError} */
export function restoreValue(subject: string, json: unknown, types: string | undefined): unknown {
  try {
    return restore(json, types)
  } catch (cause) {
    throw unreadableError(subject, cause)
  }
}

const unreadableError = (subject: string, cause: unknown): SchemaMismatchError =>
  new SchemaMismatchError(`${subject} cannot be read: ${errorMessage(cause)}`, { cause })
