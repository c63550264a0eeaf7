/**
 * The error with which a run fails. Its outcome describes the whole run, because a parent does not compensate a child that was
 * `not-applied`.
 */
import { errorText } from '../../../../core/errors/describe-error.ts'
import { isRefusal } from '../../../../core/errors/errors.ts'
import type { JobError } from '../../core/types.ts'
import { toJobError, withUnknownOutcome } from '../../core/values.ts'
import { findFailedKeys } from '../repair/failed-calls.ts'
import type { Call } from '../replay/call.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { undoKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import type { Activities } from './activities.ts'
import type { Parking } from './exits.ts'

/** For a function that has thrown when the run can no longer be undone. */
export function toParking(thrown: unknown, replay: Replay): Parking {
  const [cause, what] = replay.matcher.isCleanup
    ? (['compensation', 'an onCancel handler failed'] as const)
    : (['failed', 'it failed after its pivot, so nothing is undone'] as const)
  const keys = findFailedKeys(replay, thrown)
  const reason = `${what}: ${errorText(thrown)}`
  const error = toJobError(thrown)
  return { cause, keys, reason, error, ...(keys.length === 0 && { isOwnError: true }) }
}

/** The function's own refusal declares that the run leaves no effect. That of a step or child says nothing about the other calls. */
export function toRunError(thrown: unknown, replay: Replay, { busy }: Activities): JobError {
  if (!isRefusal(thrown) || !replay.callsByError.has(thrown)) return toJobError(thrown)
  const { records, continuations } = replay.history
  const applied = [...records.values()].filter(({ mayHaveEffect }) => mayHaveEffect)
  const running = [...busy.keys()].filter(({ key }) => !records.has(key))
  const leavesEffect = ({ kind, key }: Pick<Call, 'kind' | 'key'>): boolean =>
    (kind === 'step' || kind === 'child') && replay.calls.get(key)?.plan.compensate === undefined
  const { isLateRefusal: _, ...description } = toJobError(thrown)
  const error: JobError = { ...description, outcome: 'not-applied' }
  const hasEffect = continuations > 0 || [...applied, ...running].some(leavesEffect)
  return hasEffect ? withUnknownOutcome(error) : error
}

/** An effect stays if an operator has skipped its compensation, a deploy has removed that, or another run relies on it. */
export function afterCompensations(error: JobError, history: History): JobError {
  const { records } = history
  const isLeft = (record: CallRecord): boolean =>
    record.isUndo
      ? record.end !== 'completed'
      : record.hasUndo && record.mayHaveEffect && !records.has(undoKey(record.key))
  return [...records.values()].some(isLeft) ? withUnknownOutcome(error) : error
}
