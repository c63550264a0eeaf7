/**
 * Runs one attempt at an idempotency key. It stores its own response, replays one that another attempt has committed, or
 * releases the key.
 */
import { withUnknownOutcome } from '../../errors/inner-outcome.ts'
import {
  type HoldfastError,
  isHoldfastError,
  isRefusal,
  OutcomeUnknownError,
  type Refusal,
} from '../../errors.ts'
import type { Serializer } from '../../ports/values/serializer.ts'
import type { KeyAttempt } from './key-attempt.ts'
import { isAnswer, type KeptAnswer, keptError, keptResponse } from './key-record.ts'

/** Responses that were committed together with their effects. They take precedence over every later attempt. */
export interface KeptAnswers {
  find(key: string, attempt: KeyAttempt): Promise<KeptAnswer | undefined>
  /**
   * Ensures that no other attempt has committed a response, or still can.
   * @returns the response that wins instead, or `unknown` if this attempt may have committed one that cannot be read.
   */
  settle(
    key: string,
    attempt: KeyAttempt,
    answer: KeptAnswer,
  ): Promise<KeptAnswer | 'unknown' | undefined>
}

export interface ConclusionTerms {
  readonly values: Serializer
  readonly kept?: KeptAnswers
  readonly refusalIsFinal?: boolean
  readonly answerOf?: typeof keptResponse
}

export interface Conclusion {
  readonly status: 'executed' | 'replayed'
  readonly answer: KeptAnswer
  /** The original error with its stack, if this attempt's stored response is an error. */
  readonly error?: HoldfastError
}

/** A newer attempt has taken over the key, and its response counts. */
export const superseded = 'superseded'

/** @throws errors that are not stored, after which the key is released. */
async function conclusion<Response>(
  { kept, values, refusalIsFinal, answerOf = keptResponse }: ConclusionTerms,
  key: string,
  attempt: KeyAttempt,
  work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
): Promise<Conclusion> {
  const isRetry = attempt.record.attempts > 1
  const earlier = isRetry ? await kept?.find(key, attempt) : undefined
  if (earlier !== undefined) return { status: 'replayed', answer: earlier }
  let own: Conclusion
  try {
    const response = await work(attempt)
    if (isRefusal(response)) throw response
    own = {
      status: 'executed',
      answer: answerOf(key, response, values),
    }
  } catch (thrown) {
    if (attempt.committed !== undefined) return { status: 'replayed', answer: attempt.committed }
    if (!isAnswer(thrown)) throw thrown
    // A refusal proves only that its own attempt had no effect.
    const isCertain = isRefusal(thrown) && (!isRetry || refusalIsFinal === true)
    const error = (isCertain ? thrown : withUnknownOutcome(thrown)) as HoldfastError
    own = { status: 'executed', answer: keptError(error), error }
  }
  const first = attempt.committed ?? (await kept?.settle(key, attempt, own.answer))
  if (first === undefined) return own
  if (first !== 'unknown') return { status: 'replayed', answer: first }
  throw own.error ?? new OutcomeUnknownError(`the answer that "${key}" has kept cannot be read`)
}

/** Runs the work and stores its response, or releases the key and throws. */
export async function perform<Response>(
  terms: ConclusionTerms,
  key: string,
  attempt: KeyAttempt,
  work: (attempt: KeyAttempt) => Promise<Response | Refusal>,
): Promise<Conclusion | typeof superseded> {
  let concluded: Conclusion
  try {
    concluded = await conclusion(terms, key, attempt, work)
  } catch (error) {
    if (await attempt.giveUp().catch(outOfReach)) throw error
    return superseded
  }
  const { answer } = concluded
  if (!(await attempt.answer(answer))) return superseded
  return concluded
}

/** If the key cannot be released, its lease expires. */
function outOfReach(error: unknown): true {
  if (!isHoldfastError(error)) throw error
  return true
}
