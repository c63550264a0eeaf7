/**
 * The handle that `flow.begin` returns.
 */
import { LimitExceededError } from '../../../../core/errors/errors.ts'
import type { ChildHandle } from '../flow-types.ts'
import { callsMax } from './call-plans.ts'
import type { CallRecord } from './call-record.ts'
import { describeCall, programmingError } from './difference.ts'
import type { Replay } from './replay.ts'
import { cancelledError, restoreError } from './stored-error.ts'

/** @param result of the child's call. */
export function createChildHandle(
  replay: Replay,
  beginRecord: CallRecord,
  key: string,
  result: Promise<unknown>,
): ChildHandle<unknown> {
  const { history, matcher } = replay
  const record = history.records.get(key) as CallRecord
  const call = replay.calls.get(key)
  let lateResult: Promise<unknown> | undefined
  let count = 0

  /** The function's own calls are never settled after a cancel. By then every child has ended, except a detached one. */
  function resultInCleanup(): Promise<unknown> {
    if (call?.plan.child?.isDetached && (record.endAt ?? Infinity) > (history.stop?.at ?? 0)) {
      lateResult ??= replay.awaitInCleanup(call)
      return lateResult
    }
    if (record.end === 'completed') return Promise.resolve(history.resultOf(record))
    return Promise.reject(record.error ? restoreError(record.error) : cancelledError(key))
  }

  return {
    id: history.resultOf(beginRecord) as string,
    result() {
      if (++count <= callsMax)
        return matcher.isCleanup && !record.isCleanup ? resultInCleanup() : result
      // A loop that catches the child's error would get it again without ever leaving the turn.
      const message = `result() of ${describeCall(key)} is called in an endless loop`
      replay.halt(programmingError(new LimitExceededError(message)))
      return new Promise(() => {})
    },
  }
}
