/**
 * Finds the calls whose failure has ended a workflow function, so that an operator can retry them.
 */

import { listCauses } from '../../../../core/errors/causes.ts'
import type { JobError } from '../../core/types.ts'
import type { Call } from '../replay/call.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { keysMax } from '../replay/difference.ts'
import type { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'

/** For an error that no call has caused. */
export const isRunTimeout = ({ code }: JobError): boolean => code === 'deadline-exceeded'

/**
 * The first key is that of the call at which the function failed. Failures that the function has not received come last.
 */
export function findFailedKeys(replay: Replay, thrown: unknown): string[] {
  const causes = findCauses(replay, thrown)
  const failed =
    causes.length > 0
      ? [...causes, ...findIgnoredFailures(replay, causes)]
      : findLatestFailures(replay)
  const undelivered = [...replay.pending].filter(
    ({ key }) => replay.history.records.get(key)?.end === 'failed',
  )
  return [...failed, ...undelivered]
    .slice(0, keysMax)
    .flatMap(({ key, plan }) => (plan.childKey === undefined ? key : [key, plan.childKey]))
}

export const findCauses = ({ callsByError }: Replay, thrown: unknown): Call[] =>
  listCauses(thrown).flatMap((error) => callsByError.get(error) ?? [])

/** Calls that were made together with the cause, failed after it and led to no call, as in `Promise.all` before a `finally`. */
function findIgnoredFailures(
  { history, calls, callsByError }: Replay,
  causes: readonly Call[],
): Call[] {
  const [cause] = causes as [Call]
  const record = history.records.get(cause.key) as CallRecord
  if (causes.length > 1 || wasHandled(history, record)) return []
  const turnsWithCalls = new Set([...calls.values()].map(({ turn }) => turn))
  return [...callsByError.values()].filter(({ key, turn }) => {
    const { endAt = 0 } = history.records.get(key) ?? {}
    return turn === cause.turn && endAt > (record.endAt ?? Infinity) && !turnsWithCalls.has(endAt)
  })
}

/** For an error without a cause: the last failure, and concurrent ones that led to no call, as with `Promise.allSettled`. */
function findLatestFailures({ history, calls, callsByError, lastFailed }: Replay): Call[] {
  const recordOf = ({ key }: Call): CallRecord => history.records.get(key) as CallRecord
  const failed = [...callsByError.values()].filter(({ key }) => calls.has(key))
  const last = failed.pop()
  if (last === undefined || (last !== lastFailed && wasHandled(history, recordOf(last)))) return []
  const turnsWithCalls = new Set([...calls.values()].map(({ turn }) => turn))
  const isConcurrent = ({ endAt = 0 }: CallRecord): boolean =>
    endAt > last.turn && !turnsWithCalls.has(endAt)
  return [last, ...failed.filter((call) => isConcurrent(recordOf(call)))]
}

/** A pivot or a step with a compensation after a failure is a fallback. Retrying the failure would do that work twice. */
function wasHandled(history: History, { endAt = 0 }: CallRecord): boolean {
  return [...history.records.values()].some(
    (record) => record.firstAt > endAt && (record.hasUndo || history.pivots.has(record)),
  )
}

/** Release 0.4 stored no keys for a failed run, or for a run that was parked behind a `catch`. */
export function inferFailedKeys(history: History, thrown: JobError): string[] {
  const failed = history.completions
    .filter(({ at, record }) => record.endAt === at && at < (history.stop?.at ?? Infinity))
    .flatMap(({ record }) => (record.isUnsuccessful ? record : []))
  const cause = failed.findLast(({ error }) => error?.message === thrown.message)
  const record = cause ?? (isRunTimeout(thrown) ? undefined : failed.at(-1))
  if (record === undefined || (cause === undefined && wasHandled(history, record))) return []
  const keys = failed.slice(failed.indexOf(record)).map(({ key }) => key)
  return keys.flatMap((key) => (key.startsWith('begin:') ? [key, `child${key.slice(5)}`] : key))
}
