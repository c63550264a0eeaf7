/**
 * How one attempt concludes: with its own answer, with one that another attempt has committed, or with a free key.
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

/** Answers that attempts have committed together with their effects. They win over every later attempt. */
export interface KeptAnswers {
  find(key: string, attempt: KeyAttempt): Promise<KeptAnswer | undefined>
  /**
   * Makes sure that no other attempt has committed an answer, or still can.
   * @returns the answer that wins instead. `unknown`: this attempt may have committed one, and it cannot be read.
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
  /** What the work threw here, with its stack, if that is the answer. */
  readonly error?: HoldfastError
}

/** A newer attempt has the key: its answer is the answer. */
export const superseded = 'superseded'

/** @throws what leaves the key free. */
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
    // A refusal speaks for its own attempt.
    const isCertain = isRefusal(thrown) && (!isRetry || refusalIsFinal === true)
    const error = (isCertain ? thrown : withUnknownOutcome(thrown)) as HoldfastError
    own = { status: 'executed', answer: keptError(error), error }
  }
  const first = attempt.committed ?? (await kept?.settle(key, attempt, own.answer))
  if (first === undefined) return own
  if (first !== 'unknown') return { status: 'replayed', answer: first }
  throw own.error ?? new OutcomeUnknownError(`the answer that "${key}" has kept cannot be read`)
}

/** Runs the work and stores its answer, or frees the key and throws. */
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

/** Then the hold runs out by itself. */
function outOfReach(error: unknown): true {
  if (!isHoldfastError(error)) throw error
  return true
}
