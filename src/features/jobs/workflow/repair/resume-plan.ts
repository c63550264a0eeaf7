/**
 * Decides from a run's history which calls a `resume` executes again. It does no I/O. A plan has three parts:
 * - `keys`: calls that run again with their ids, so that other systems can deduplicate them. These are the failed calls, and those that
 *   the failure interrupted. A child that has thrown its own error also repeats its finished steps for its parent.
 * - `undone`: steps that were compensated, and run again with new ids. Only a child that its parent resumes may have any.
 * - `markers`: entries that reopen the waits which the failure aborted, and that mark finished steps, such as those of a `finally`
 *   block, to run again if the function reaches them after the repair.
 */

import { HoldfastError } from '../../../../core/errors/errors.ts'
import type { JobError } from '../../core/types.ts'
import { parseMeta, versionOf } from '../../core/values.ts'
import { findShared, type StoredRun } from '../fork/shared-steps.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { describeCall } from '../replay/difference.ts'
import { type Entry, parseCallKey, type ResumeEntry, undoKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import { inferFailedKeys, isRunTimeout } from './failed-calls.ts'

export const cannotResume = (id: string, reason: string, cause?: unknown): HoldfastError =>
  new HoldfastError('cannot-resume', 'invalid', `run "${id}" cannot continue, because ${reason}`, {
    details: { id },
    ...(cause !== undefined && { cause }),
  })

export const forkAdvice = (key: string): string =>
  `to repeat it with new ids, fork the run before "${parseCallKey(key).name}"`

/** The calls at which the run has failed or is parked. */
export function failedKeysOf(history: History): readonly string[] {
  const { stop, parked } = history
  if (stop !== undefined)
    return stop.keys ?? (stop.error ? inferFailedKeys(history, stop.error) : [])
  return parked?.cause === 'code' ? [] : parkedKeysOf(history)
}

export function parkedKeysOf(history: History): readonly string[] {
  const { cause, keys = [], error, isOwnError } = history.parked ?? {}
  if (cause !== 'failed' || keys.length > 0 || isOwnError || !error) return keys
  return inferFailedKeys(history, error)
}

/** Whether release 0.4 has stopped the run with an error that is not that of the call which `failedKeysOf` gives. */
export function isGuessedFailure(history: History): boolean {
  const { stop, parked, records } = history
  const { keys = [], error } = stop ?? parked ?? {}
  const [key] = failedKeysOf(history)
  return (
    key !== undefined && keys.length === 0 && records.get(key)?.error?.message !== error?.message
  )
}

/** The steps and children of the function itself, without compensations and `onCancel` handlers. */
const listWork = ({ records }: History): CallRecord[] =>
  [...records.values()].filter(({ isWork, isUndo, isCleanup }) => isWork && !isUndo && !isCleanup)

const listUncompensated = (history: History): CallRecord[] =>
  listWork(history).filter(({ key }) => history.records.get(undoKey(key))?.end !== 'completed')

/** Whether some work may have had an effect that no compensation has undone. */
export function hasLastingWork(history: History): boolean {
  if (history.continuations > 0) return true
  return listUncompensated(history).some((one) => one.kind !== 'begin' && one.mayHaveEffect)
}

/** Whether the run has a result that other code would lose or misread. */
export function hasFinishedWork(history: History): boolean {
  if (history.continuations > 0) return true
  return listUncompensated(history).some(({ kind, end, mayHaveEffect }) =>
    kind === 'step' ? end === 'completed' || end === 'skipped' : mayHaveEffect,
  )
}

function markRepeatable(records: readonly CallRecord[]): Entry[] {
  const keys = records.filter(isRepeatable).map(({ key }) => key)
  return keys.length === 0 ? [] : [{ type: 'repeatable', keys }]
}

/** A step that can run again with its id. */
export const isRepeatable = ({ kind, end, hasUndo, isUndo }: CallRecord): boolean =>
  kind === 'step' && end === 'completed' && !hasUndo && !isUndo

/** Marks a call if the function went on while its error was propagating, as in `finally`. See `finally-steps.ts`. */
export function markFinallySteps(
  { records, values }: History,
  [key = '']: readonly string[],
  error: JobError | undefined,
): Entry[] {
  const failed = records.get(key)
  if (failed?.error === undefined || !isCausedBy(error, failed.error)) return []
  const failedAt = failed.endAt as number
  const hasGoneOn =
    [...records.values()].some((one) => isAfter(one, failedAt) && isRepeatable(one)) ||
    [...values.values()].some((one) => one.firstAt > failedAt && one.key.startsWith('now:'))
  return hasGoneOn ? [{ type: 'unwound', key }] : []
}

const isCausedBy = (error: JobError['cause'], cause: JobError): boolean =>
  error !== undefined && (error.message === cause.message || isCausedBy(error.cause, cause))

/** Whether the call ran after this position. One that an earlier repair has moved counts by its latest entry. */
export const isAfter = ({ firstAt, lastAt, isMovable }: CallRecord, at: number): boolean =>
  (isMovable ? lastAt : firstAt) > at

/** Reopens the sleeps and waits that were aborted after the failure, as in `finally`. The function may abort them again. */
export function reopenAbortedWaits({ records }: History, [key = '']: readonly string[]): Entry[] {
  const failedAt = records.get(key)?.endAt ?? Infinity
  return [...records.values()]
    .filter(({ isWork, end, endAt = 0 }) => !isWork && end === 'cancelled' && endAt > failedAt)
    .map((wait) => ({ type: 'repeated', key: wait.key }))
}

/** The wait that may have made a function throw its own error: the last one, if it timed out or nothing followed it. */
function findDecisiveWait({ completions, stop }: History): string[] {
  const received = completions.flatMap(({ at, record }) =>
    at === record.endAt && at < (stop?.at ?? Infinity) && record.end !== 'cancelled' ? record : [],
  )
  const wait = received.findLast(({ isWork }) => !isWork)
  return wait && (wait.end === 'timed-out' || wait === received.at(-1)) ? [wait.key] : []
}

/** Work that followed a compensated step may have built on it, so it must be able to run again with its id. */
function requireRepeatable(
  { job, history }: StoredRun,
  work: readonly CallRecord[],
  undone: ReadonlySet<CallRecord>,
): void {
  const undoneAt = [...undone].reduce((first, { lastAt }) => Math.min(first, lastAt), Infinity)
  for (const record of work) {
    const { key, kind, end, endAt = 0, firstAt } = record
    if (firstAt < undoneAt || end !== 'completed' || undone.has(record)) continue
    if (kind === 'child' || 'once' in history.read(endAt))
      throw cannotResume(
        job.id,
        `${describeCall(key)} followed a compensated step, and cannot run again with its id`,
      )
  }
}

/**
 * The work that was compensated.
 * @throws {HoldfastError} `cannot-resume`, unless each compensation has completed and a parent resumes the run.
 */
function findUndoneWork(
  run: StoredRun,
  work: readonly CallRecord[],
  isForParent: boolean,
): CallRecord[] {
  const { stop, records } = run.history
  const shared = findShared(run)
  function mayBeUndone(record: CallRecord): boolean {
    if (records.has(undoKey(record.key))) return true
    // A compensation that `force` has interrupted may have left no entry.
    const wasDue = stop !== undefined && record.hasUndo && record.mayHaveEffect
    return shared.get(record) ?? wasDue
  }
  const undone = work.filter(mayBeUndone)
  for (const { key } of undone) {
    const isCertain = records.get(undoKey(key))?.end === 'completed'
    if (isCertain && isForParent) continue
    const state = isCertain ? 'was compensated' : 'may have been compensated'
    throw cannotResume(run.job.id, `${describeCall(key)} ${state}; ${forkAdvice(key)}`)
  }
  return undone
}

/** The calls that run again with their ids, besides those that have failed. */
function findFurtherKeys(
  history: History,
  work: readonly CallRecord[],
  failedKeys: readonly string[],
  isForParent: boolean,
): string[] {
  const { stop } = history
  function wasInterrupted({ child, endAt, isUnsuccessful }: CallRecord): boolean {
    if (endAt === undefined) return child !== undefined
    return isUnsuccessful && endAt > (stop?.at ?? Infinity)
  }
  const isOwnError =
    failedKeys.length === 0 && stop?.error !== undefined && !isRunTimeout(stop.error)
  if (!isForParent || !isOwnError) return work.filter(wasInterrupted).map(({ key }) => key)
  // With the same results, a child that threw its own error would throw it again.
  const records = work.filter(
    (one) => wasInterrupted(one) || (one.kind === 'step' && one.end === 'completed'),
  )
  return [...records.map(({ key }) => key), ...findDecisiveWait(history)]
}

/** See the top of this file. */
export interface ResumePlan extends Pick<ResumeEntry, 'keys' | 'undone'> {
  readonly markers: readonly Entry[]
}

/**
 * @param isForParent a parent cannot take the result of a fork, so its child also repeats what was compensated.
 * @throws {HoldfastError} `cannot-resume`.
 */
export function planResume(run: StoredRun, isForParent: boolean): ResumePlan {
  const { history } = run
  const { id } = run.job
  const { stop, parked } = history
  if (history.hasCleanup) throw cannotResume(id, 'its onCancel handlers have run')
  if (stop !== undefined && stop.error === undefined && !isForParent)
    throw cannotResume(id, 'it was cancelled; begin a new run, or fork this one')
  const work = listWork(history)
  const undone = findUndoneWork(run, work, isForParent)
  requireRepeatable(run, work, new Set(undone))
  const failedKeys = failedKeysOf(history)
  const keys = new Set([...failedKeys, ...findFurtherKeys(history, work, failedKeys, isForParent)])
  for (const { key } of undone) keys.delete(key)
  const firstUndoneAt = undone[0]?.firstAt ?? Infinity
  return {
    keys: [...keys],
    undone: undone.map(({ key }) => key),
    markers: [
      ...markFinallySteps(history, failedKeys, stop?.error ?? parked?.error),
      ...reopenAbortedWaits(history, failedKeys),
      // These may have used a result that no longer holds.
      ...markRepeatable(work.filter(({ firstAt }) => firstAt > firstUndoneAt)),
    ],
  }
}

/** A child that has continued as new on a later version is still the one that its parent has called. */
export function isOtherVersion({ job, history }: StoredRun, version: number): boolean {
  const begunWith = versionOf(parseMeta(job.meta))
  return (
    version !== (history.version ?? begunWith) &&
    (version !== begunWith || history.continuations === 0)
  )
}

export const changedChildError = (id: string, key: string, called: string): HoldfastError =>
  cannotResume(
    id,
    `${describeCall(key)} has made progress that ${called} cannot take over; guard that change with flow.patched(), or, ${forkAdvice(key)}`,
  )
