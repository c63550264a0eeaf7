/**
 * What the caller and the callee of a branch share. The header names are formats.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { BranchRequest } from '../../../core/primitives/remote-branch/types.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { parseExactJson } from '../../../core/runtime/text/exact-json.ts'
import { encodeJson, jsonForOthers } from '../../../core/values/json/encode.ts'

/** The input of an RPC procedure that serves a branch. */
export type BranchCall<Input = unknown> = Omit<BranchRequest<Input>, 'signal'>

export const idHeader = 'holdfast-id'
export const timeoutHeader = 'holdfast-timeout-ms'
/** `true` for `isApplied`. */
export const appliedHeader = 'holdfast-applied'
/** `databaseId`, in a response and in a request. */
export const databaseHeader = 'holdfast-database'
/** `state` for `asksState`. */
export const askHeader = 'holdfast-ask'
/** `foreign` if the body is the JSON of another service, whose integers may exceed 2^53. */
export const inputHeader = 'holdfast-input'
/** `1` in the responses of a `branch` that understands these headers. */
export const versionHeader = 'holdfast-wire'
/** `final` for `isFinal`, and `in-doubt` for `isInDoubt`. */
export const refusalHeader = 'holdfast-refusal'
/** `not-applied` if a `branch` has rejected the request. */
export const outcomeHeader = 'holdfast-outcome'
export const stateHeader = 'holdfast-state'
/** For requests and responses. */
export const bodyBytesMax = 1_048_576

export const isOversized = (text: string): boolean =>
  text.length > bodyBytesMax / 3 && new TextEncoder().encode(text).length > bodyBytesMax

/** An input that is sent as it is. Parsing it would round the 64-bit integers of other languages. */
class RawJson {
  readonly text: string
  constructor(text: string) {
    this.text = text
  }
}

/** Shared, because on a singleton node the coordinator may come from another copy of the package. */
export const JsonText: typeof RawJson = processWide('wire.JsonText', () => RawJson)

/** `undefined` becomes an empty body. @throws {InvalidArgumentError} */
export function toBody(input: unknown): string {
  const text =
    input instanceof JsonText
      ? input.text
      : (jsonForOthers('the input of a remote branch', input) ?? '')
  if (!isOversized(text)) return text
  throw new InvalidArgumentError(`the input of a remote branch has more than ${bodyBytesMax} bytes`)
}

export const fromBody = (text: string, isFromJavaScript = false): unknown =>
  text === '' ? undefined : parseExactJson(text, isFromJavaScript)

/**
 * A value as other programs get it. Each `bigint`, as in the rows of Prisma, is the string of its digits.
 * @throws {InvalidArgumentError} JSON would drop a part.
 */
export function toWireValue(subject: string, value: unknown): unknown {
  const encoded = encodeJson(subject, value, { isForOthers: true, bigintJson: String })
  return encoded && JSON.parse(encoded.text)
}

/** `encodeURIComponent` throws on a lone surrogate. */
export const encodeParameter = (text: string): string => encodeURIComponent(text.toWellFormed())

/** The error does not show the value, which may contain a secret. @throws {InvalidArgumentError} */
export function parseHttpUrl(subject: string, value: unknown): URL {
  const text = typeof value === 'string' || value instanceof URL ? String(value) : ''
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (url?.protocol !== 'http:' && url?.protocol !== 'https:') {
    throw new InvalidArgumentError(
      `${subject} is invalid; expected an absolute http: or https: URL`,
    )
  }
  url.hash = ''
  return url
}
