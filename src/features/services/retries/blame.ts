/**
 * How the attempts of a call count for their endpoints.
 *
 * A call that fails again is itself the likely fault, so only its first failure counts. Otherwise an endpoint that the balancer
 * avoids would get little but such retries, fail them all, and never recover.
 */
import { causes } from '../balancing/picker.ts'
import { failedBy, type ResponseResult } from '../http/response-result.ts'
import type { Attempt, Departure, RetryAction } from './retry-protocol.ts'

const cancelled: ResponseResult = { result: 'cancelled', isError: false }
/** The balancer sends fewer calls to an endpoint that clients give up on. */
const unanswered: ResponseResult = { ...cancelled, cause: causes.abandoned }

/** The attempt says nothing about its endpoint or release. */
export function ignore(attempt: Attempt): RetryAction {
  return { type: 'blame', attempt, result: cancelled, tookMs: 0 }
}

export function blame(attempt: Attempt, result: ResponseResult, tookMs: number): RetryAction[] {
  const hasFailed = result.result === 'failed'
  const verdict: RetryAction =
    hasFailed && attempt.isRepeat && attempt.isSent
      ? ignore(attempt)
      : { type: 'blame', attempt, result, tookMs }
  if (!result.isUnavailable && (attempt.isSent || !hasFailed)) return [verdict]
  return [{ type: 'note', attempt, note: 'unavailable' }, verdict]
}

/** For an attempt that the call gives up while it is running. */
export function blameSilent(attempt: Attempt, nowMs: number, departure?: Departure): RetryAction[] {
  const { isLate, isWaitingForCaller, isRepeat, isSent, beganMs } = attempt
  if (isRepeat && isSent) return [ignore(attempt)]
  const note: RetryAction = { type: 'note', attempt, note: 'cancelled' }
  if (departure === 'cancel' || (isWaitingForCaller && !isLate)) return [note, ignore(attempt)]
  if (isLate) return blame(attempt, failedBy(silenceOf(attempt, nowMs)), nowMs - beganMs)
  const result = departure === 'disconnect' ? unanswered : cancelled
  return [note, { type: 'blame', attempt, result, tookMs: nowMs - beganMs }]
}

export function blameLoser(attempt: Attempt, winner: Attempt, nowMs: number): RetryAction[] {
  // It has had less time than the winner, and so has shown nothing.
  if (attempt.number > winner.number) return [ignore(attempt)]
  const verdict = blameSilent(attempt, nowMs)
  return attempt.isLate ? [{ type: 'note', attempt, note: 'overtaken' }, ...verdict] : verdict
}

export function silenceOf({ isSent, isWaitingForCaller, beganMs }: Attempt, nowMs: number): string {
  const sentMissing = isWaitingForCaller ? 'end of the upload' : 'response'
  return `no ${isSent ? sentMissing : 'connection'} within ${Math.round(nowMs - beganMs)} ms`
}
