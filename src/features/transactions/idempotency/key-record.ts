/**
 * The stored form of an idempotency key: its owner, its progress, and finally its response.
 */

import { boundedDetails } from '../../../core/errors/bounded-details.ts'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CorruptDataError,
  FormatTooNewError,
  HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  isRefusal,
  KeyReusedError,
  refuse,
} from '../../../core/errors/errors.ts'
import {
  innerOutcomeOf,
  markCrossed,
  withUnknownOutcome,
} from '../../../core/errors/inner-outcome.ts'
import { shorten } from '../../../core/errors/shorten.ts'
import { embed, parseRecordText, recordText } from '../../../core/values/json/embedded.ts'
import type { EncodedJson } from '../../../core/values/json/encode.ts'
import { joinTypes } from '../../../core/values/json/text.ts'
import type { Serializer } from '../../../core/values/serializer.ts'

export interface KeyRecord {
  /** The hash of the request. */
  readonly request: string
  /** Covers what JSON loses of the request; empty if it loses nothing. Absent in records of 0.2. */
  readonly exact?: string | undefined
  /** The number of attempts so far, including the current one. */
  readonly attempts: number
  /** The unique id of the running attempt, if there is one. */
  readonly owner?: string | undefined
  /** What the last attempt saved, in its stored form. */
  readonly saved?: unknown
  /** Set if the work began under another key. It has passed that to other services, so later attempts must do the same. */
  readonly attemptId?: string | undefined
  /** The final response, which never changes. */
  readonly answer?: StoredResponse
}

export type StoredResponse =
  | { readonly kind: 'response'; readonly response?: unknown }
  | {
      readonly kind: 'error'
      readonly code: string
      readonly message: string
      /** Set on a refusal if the work may have taken effect. */
      readonly isInDoubt?: true
      /** Set on a refusal. */
      readonly details?: Readonly<Record<string, unknown>>
    }

const formatVersion = 1
const errorLengthMax = 1_000
const responseLengthMax = 65_536
/** In UTF-8 it can be three times as long, and every store takes a million bytes. */
const savedLengthMax = 262_144

/** What the keys of an idempotency start with. The length keeps "a/b"+"c" from "a"+"b/c". */
export const keyPrefixOf = (name: string): string => `${name.length}:${name}/`

export function encodeKey(record: KeyRecord): string {
  return recordText({ v: formatVersion, ...record })
}

export function decodeKey(key: string, text: string): KeyRecord {
  const { v, ...record } = parseRecordText<KeyRecord & { readonly v: number }>(text)
  if (v > formatVersion) throw new FormatTooNewError(`the key "${key}" has format ${v}`)
  if (v !== formatVersion || typeof record.request !== 'string') {
    throw new CorruptDataError(`the key "${key}" is not a record of an idempotency key`)
  }
  return record
}

export function isSameRequest(
  incoming: Pick<KeyRecord, 'request' | 'exact'>,
  { request, exact = incoming.exact }: KeyRecord,
): boolean {
  return request === incoming.request && exact === (incoming.exact ?? exact)
}

/** @throws {KeyReusedError} */
export function requireSameRequest(
  key: string,
  incoming: Pick<KeyRecord, 'request' | 'exact'>,
  stored: KeyRecord,
): void {
  if (isSameRequest(incoming, stored)) return
  throw new KeyReusedError(`the key "${key}" was already used for a different request`)
}

const requestCodes: readonly string[] = ['invalid-argument', 'schema-mismatch', 'id-reused']

/**
 * Whether the request itself causes the error, so that every process would respond the same way. An error with a cause does
 * not count: it comes from an engine or a library, such as a database that lacks a column during a deployment.
 */
export function isStorableError(error: unknown): error is HoldfastError {
  if (!isHoldfastError(error)) return false
  const { code, cause } = error
  if (code === 'refused') return true
  return innerOutcomeOf(error) === 'invalid' && requestCodes.includes(code) && cause === undefined
}

/** The response as every repeat will get it. The work is done, so what cannot be stored must not make it run again. */
export function encodeResponse(key: string, response: unknown, values: Serializer): StoredResponse {
  if (response === undefined) return { kind: 'response' }
  try {
    return { kind: 'response', response: encodeValue(response, values, responseLengthMax) }
  } catch (error) {
    const message = `the work of "${key}" is done, but its response ${errorMessage(error)} and was not kept`
    return { kind: 'error', code: 'invalid-argument', message }
  }
}

/** @throws an error whose message is a predicate, such as "cannot be stored". */
function encodeValue(value: unknown, values: Serializer, lengthMax: number): unknown {
  let encoded: EncodedJson | undefined
  try {
    encoded = values.stringify(value)
  } catch (cause) {
    throw new Error(`cannot be stored (${errorMessage(cause)})`, { cause })
  }
  if (encoded === undefined) throw new Error('cannot be stored')
  const { length } = joinTypes(encoded)
  if (length > lengthMax) throw new Error(`is ${length} characters long`)
  return embed(encoded)
}

export function encodeError(error: HoldfastError): StoredResponse {
  const { code } = error
  const message = shorten(error.message, errorLengthMax)
  if (!isRefusal(error)) return { kind: 'error', code, message }
  const details = boundedDetails(error, errorLengthMax)
  if (error.outcome === 'unknown')
    return { kind: 'error', code, message, isInDoubt: true, ...details }
  return { kind: 'error', code, message, ...details }
}

/** @throws {InvalidArgumentError} it cannot be stored, or is too long. */
export function encodeProgress(key: string, progress: unknown, values: Serializer): unknown {
  if (progress === undefined) return undefined
  try {
    return encodeValue(progress, values, savedLengthMax)
  } catch (cause) {
    throw new InvalidArgumentError(
      `the progress of "${key}" ${errorMessage(cause)}; expected data of at most ${savedLengthMax} characters`,
      { cause },
    )
  }
}

/** @throws {HoldfastError} the stored response is an error. Only a refusal says that the work had no effect. */
export function decodeResponse<Response>(stored: StoredResponse, values: Serializer): Response {
  if (stored.kind === 'response') {
    try {
      return values.decode(values.requireReadable(stored.response)) as Response
    } catch (error) {
      throw withUnknownOutcome(error)
    }
  }
  if (stored.code !== 'refused') {
    throw withUnknownOutcome(new HoldfastError(stored.code, 'invalid', stored.message))
  }
  const refusal = refuse(stored.message, stored.details)
  throw stored.isInDoubt ? withUnknownOutcome(refusal) : markCrossed(refusal)
}
