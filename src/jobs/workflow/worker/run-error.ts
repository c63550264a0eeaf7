/**
 * The error with which a run fails. Its outcome describes the whole run, because a parent does not compensate a child that was
 * `not-applied`.
 */
import { isRefusal } from '../../../errors.ts'
import type { JobError } from '../../core/types.ts'
import { toJobError, withUnknownOutcome } from '../../core/values.ts'
import type { Call } from '../replay/call.ts'
import type { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import type { Activities } from './activities.ts'

/** The function's own refusal declares that the run leaves no effect. That of a step or child says nothing about the other calls. */
export function toRunError(thrown: unknown, replay: Replay, { busy }: Activities): JobError {
  if (!isRefusal(thrown) || !replay.callsByError.has(thrown)) return toJobError(thrown)
  const { records, continuations } = replay.history
  const leavesEffect = (call: Call): boolean =>
    (call.kind === 'step' || call.kind === 'child') &&
    call.plan.compensate === undefined &&
    (records.get(call.key)?.mayHaveEffect ?? busy.has(call))
  const { isLateRefusal: _, ...description } = toJobError(thrown)
  const error: JobError = { ...description, outcome: 'not-applied' }
  const hasEffect = continuations > 0 || [...replay.calls.values()].some(leavesEffect)
  return hasEffect ? withUnknownOutcome(error) : error
}

/** A compensation that an operator has skipped leaves the effect of its step. */
export const afterCompensations = (error: JobError, { records }: History): JobError =>
  [...records.values()].some(({ isUndo, end }) => isUndo && end === 'skipped')
    ? withUnknownOutcome(error)
    : error
