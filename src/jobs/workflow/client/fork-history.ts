/**
 * Which entries of a run's journal a fork gets: those before one call, and the results of the work that ran beside that call.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import type { JobTags } from '../../../ports/jobs/stored-job.ts'
import type { JobCore } from '../../core/core-contract.ts'
import type { ForkOptions } from '../contract.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { describeCall } from '../replay/difference.ts'
import { type Entry, partsOf, undoKeyOf } from '../replay/entries.ts'
import { History } from '../replay/history.ts'

export interface Copied {
  readonly entry: Entry
  readonly key?: string | undefined
}

/** @param subject `run "7" of workflow "order"`. */
export function callToFork(subject: string, history: History, options: ForkOptions): CallRecord {
  const { before, number = 1 } = options
  const calls = [...history.records.values()].filter((one) => !one.isUndo && !one.isCleanup)
  const found = calls.find(({ key }) => {
    const parts = partsOf(key)
    return parts.name === before && parts.number === number
  })
  if (found !== undefined) return found
  const names = [...new Set(calls.map(({ key }) => `"${partsOf(key).name}"`))]
  const shown = `${names.slice(0, 20).join(', ') || 'none'}${names.length > 20 ? ', …' : ''}`
  const call = number === 1 ? `"${before}"` : `"${before}" #${number}`
  throw new InvalidArgumentError(`${subject} has not stored a call ${call}; its calls are ${shown}`)
}

/** The tags at the cut, if they have changed since. */
export const tagsAt = (history: History, cut: number): JobTags | undefined =>
  history.tagChanges.find(({ at }) => at >= cut)?.previous

/** @throws {InvalidArgumentError} the fork would rely on work that was undone, or on a child without a result. */
export function entriesBefore(
  { values }: JobCore,
  id: string,
  history: History,
  call: CallRecord,
): Copied[] {
  const cut = call.firstAt
  const before = new History(id, values)
  for (const stored of history.stored.slice(0, cut)) before.append(stored)
  const late = workBeside(history, before, call)
  const keptKeys = new Set(late.map(({ key }) => key))
  for (const { key, end, isUndo } of before.records.values()) if (end && !isUndo) keptKeys.add(key)
  for (const key of keptKeys) {
    if (!history.records.has(undoKeyOf(key))) continue
    throw new InvalidArgumentError(
      `${describeCall(key)} of run "${id}" was compensated, so a fork cannot build on it; fork before "${partsOf(key).name}"`,
    )
  }
  const isKept = (entry: Entry, at: number): boolean => {
    if (entry.type === 'request') return before.messages.get(at)?.isRead === true
    if (entry.type === 'started' || entry.type === 'failed' || entry.type === 'ended')
      return keptKeys.has(entry.key)
    return entry.type !== 'cancel' && entry.type !== 'failing' && entry.type !== 'rollBack'
  }
  const copied = (at: number): Copied => ({ entry: history.read(at), key: history.stored[at]?.key })
  // Entries refer to each other by position, so one that is left out keeps its place.
  const kept = before.stored.map((_, at): Copied => {
    const one = copied(at)
    return isKept(one.entry, at) ? one : { entry: { type: 'extended' } }
  })
  const lateAt = late.flatMap(({ firstAt, endAt = firstAt }) =>
    firstAt < cut || firstAt === endAt ? [endAt] : [firstAt, endAt],
  )
  return [...kept, ...lateAt.sort((one, other) => one - other).map(copied)]
}

/** Steps and children that were under way at the cut, do not depend on the call, and have got a result since. */
function workBeside(history: History, before: History, call: CallRecord): CallRecord[] {
  const cut = call.firstAt
  // A short step is first stored when it ends, so only its time tells that it had started.
  const cutMs = (history.read(cut) as { readonly atMs: number }).atMs
  const isSlowStep = call.kind === 'step' && (call.endedAtMs ?? Infinity) > call.startedAtMs
  const startedBeforeMs = Math.max(cutMs, call.startedAtMs + (isSlowStep ? 1 : 0))
  const handles = new Set<unknown>()
  for (const begun of before.records.values())
    if (begun.kind === 'begin') handles.add(before.resultOf(begun))

  return [...history.records.values()].filter((record) => {
    const { key, kind, end, firstAt, child } = record
    if (record === call || record.isUndo || record.isCleanup || record.isMovable) return false
    if (before.records.get(key)?.end !== undefined) return false
    if (child === undefined || !handles.has(child.id)) {
      const hadStarted = firstAt < cut || (kind === 'step' && record.startedAtMs < startedBeforeMs)
      return (kind === 'step' || kind === 'child') && end === 'completed' && hadStarted
    }
    // The function has the child's id, so the fork cannot begin another.
    if (end !== undefined && end !== 'cancelled') return true
    throw new InvalidArgumentError(
      `${describeCall(key)} was begun before that call and has no result; fork before "${partsOf(key).name}"`,
    )
  })
}
