/**
 * What the caller and the callee of a branch share. The header names are formats.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { BranchRequest } from '../../../core/primitives/remote-branch/types.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { parseExactJson } from '../../../core/runtime/text/exact-json.ts'
import { isStackOverflow, nestingError } from '../../../core/values/nesting.ts'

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
  let text: string
  try {
    text = input instanceof JsonText ? input.text : (JSON.stringify(input) ?? '')
  } catch (cause) {
    if (isStackOverflow(cause)) throw nestingError('the input of a remote branch')
    throw new InvalidArgumentError('the input of a remote branch is not JSON', { cause })
  }
  if (!isOversized(text)) return text
  throw new InvalidArgumentError(`the input of a remote branch has more than ${bodyBytesMax} bytes`)
}

export const fromBody = (text: string, isFromJavaScript = false): unknown =>
  text === '' ? undefined : parseExactJson(text, isFromJavaScript)

/** Turns each `bigint`, as in the rows of Prisma, into the string of its digits. A value without one is returned as it is. */
export function withoutBigInts(value: unknown): unknown {
  let hasBigInt = false
  try {
    const text = JSON.stringify(value, (_, member: unknown) => {
      hasBigInt ||= typeof member === 'bigint'
      return typeof member === 'bigint' ? String(member) : member
    })
    return hasBigInt ? JSON.parse(text) : value
  } catch {
    return value // its caller reports that it is not JSON
  }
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
