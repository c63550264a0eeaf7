/**
 * Runs one attempt at an idempotency key. It stores its own response, replays one that another attempt has committed, or
 * releases the key.
 */

import {
  type HoldfastError,
  isHoldfastError,
  isOwnRefusal,
  isRefusal,
  OutcomeUnknownError,
  type Refusal,
} from '../../../core/errors/errors.ts'
import {
  markCrossed,
  throwIfRefusal,
  withUnknownOutcome,
} from '../../../core/errors/inner-outcome.ts'
import type { Serializer } from '../../../core/values/serializer.ts'
import type { KeyAttempt } from './key-attempt.ts'
import { encodeError, encodeResponse, isStorableError, type StoredResponse } from './key-record.ts'

/** Responses that were committed together with their effects. They take precedence over every later attempt. */
export interface CommittedResponses {
  find(key: string, attempt: KeyAttempt): Promise<StoredResponse | undefined>
  /**
   * Ensures that no other attempt has committed a response, or still can.
   * @returns the response that wins instead, or `unknown` if this attempt may have committed one that cannot be read.
   */
  settle(
    key: string,
    attempt: KeyAttempt,
    response: StoredResponse,
  ): Promise<StoredResponse | 'unknown' | undefined>
}

export interface AttemptOptions {
  readonly values: Serializer
  readonly kept?: CommittedResponses
  readonly refusalIsFinal?: boolean
}

export interface AttemptResult {
  readonly status: 'executed' | 'replayed'
  readonly response: StoredResponse
  /** The original error with its stack, if this attempt's stored response is an error. */
  readonly error?: HoldfastError
}

/** A newer attempt has taken over the key, and its response counts. */
export const superseded = 'superseded'

/** @throws errors that are not stored, after which the key is released. */
async function executeOrReplay<Response>(
  { kept, values, refusalIsFinal }: AttemptOptions,
  key: string,
  attempt: KeyAttempt,
  work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
): Promise<AttemptResult> {
  const isRetry = attempt.record.attempts > 1
  const earlier = isRetry ? await kept?.find(key, attempt) : undefined
  if (earlier !== undefined) return { status: 'replayed', response: earlier }
  let result: AttemptResult
  try {
    const response = throwIfRefusal(await work(attempt))
    result = { status: 'executed', response: encodeResponse(key, response, values) }
  } catch (thrown) {
    if (attempt.committed !== undefined) return { status: 'replayed', response: attempt.committed }
    if (!isStorableError(thrown)) throw thrown
    // A refusal proves only that its own attempt had no effect.
    const isCertain = refusalIsFinal ? isRefusal(thrown) : isOwnRefusal(thrown) && !isRetry
    const error = isCertain ? markCrossed(thrown) : withUnknownOutcome(thrown)
    result = { status: 'executed', response: encodeError(error), error }
  }
  const winner = attempt.committed ?? (await kept?.settle(key, attempt, result.response))
  if (winner === undefined) return result
  if (winner !== 'unknown') return { status: 'replayed', response: winner }
  throw result.error ?? new OutcomeUnknownError(`the answer that "${key}" has kept cannot be read`)
}

/** Runs the work and stores its response, or releases the key and throws. */
export async function runAttempt<Response>(
  options: AttemptOptions,
  key: string,
  attempt: KeyAttempt,
  work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
): Promise<AttemptResult | typeof superseded> {
  let result: AttemptResult
  try {
    result = await executeOrReplay(options, key, attempt, work)
  } catch (error) {
    const isReleased = await attempt.release().catch(ignoreStoreError)
    if (isReleased) throw error
    return superseded
  }
  const { response } = result
  const isStored = await attempt.complete(response)
  return isStored ? result : superseded
}

/** If the key cannot be released, its lease expires. */
function ignoreStoreError(error: unknown): true {
  if (!isHoldfastError(error)) throw error
  return true
}
