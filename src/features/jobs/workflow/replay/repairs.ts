/**
 * Applies to a `History` the entries that park a run, and those of the commands that repair it. A parked run waits for an operator:
 * - `retry` reopens the calls at which it is parked, and `skip` completes the first of them without a result.
 * - `rollBack` stops the run, which then compensates its steps.
 * - `resume` reopens calls of a run that had already ended.
 *
 * A run that is parked with the cause `code` differs from its history, and has no failed call. `retry` then only replays it, and
 * `skip` lets the function leave out the calls that it has not reached. Each command increments `revision`, so that a worker
 * discards a replay that it has in memory.
 */
import type { JobError } from '../../core/types.ts'
import { CallRecord, type ValueRecord } from './call-record.ts'
import {
  type CommandEntry,
  callKey,
  type Entry,
  type ParkedEntry,
  type RepairEntry,
  type ResumeEntry,
  undoKey,
} from './entries.ts'

export interface Stop {
  readonly at: number
  /** Absent for a cancel. */
  readonly error?: JobError
  /** The calls that have failed. */
  readonly keys?: readonly string[] | undefined
}

/** The latest `retry` or `resume`, and the call at which the run had failed. It lasts until the run fails again. */
export interface Repair {
  readonly at: number
  readonly key: string
}

/** The members of `History` that these entries change. */
interface RepairState {
  readonly records: Map<string, CallRecord>
  readonly values: Map<string, ValueRecord>
  readonly order: (CallRecord | ValueRecord)[]
  readonly pivots: Set<CallRecord>
  readonly messages: Map<number, { readonly kind: string; isRead: boolean }>
  readonly hasCleanup: boolean
  stop: Stop | undefined
  repair: Repair | undefined
  /** The `unwound` entries that no worker has resolved. */
  unwound: readonly Repair[]
  readonly isPastPivot: boolean
  inputAt: number | undefined
  parked: ParkedEntry | undefined
  parkedSince: Pick<ParkedEntry, 'reason' | 'atMs'> | undefined
  uncheckedSkip: { readonly at: number; readonly parked: ParkedEntry } | undefined
  lastExecutedTurn: number
  hasCompensations: boolean
  isStrict: boolean | undefined
  deadlineAtMs: number | undefined
  revision: number
  read(at: number): Entry
  complete(record: CallRecord, at: number, end: 'skipped', atMs: number): void
}

const recordsOf = ({ records }: RepairState, keys: readonly string[]): CallRecord[] =>
  keys.flatMap((key) => records.get(key) ?? [])

export function applyCancel(history: RepairState, at: number): void {
  if (history.stop !== undefined || history.isPastPivot) return
  history.stop = { at }
  history.parked = undefined
}

export function applyParked(history: RepairState, entry: ParkedEntry): void {
  // A cancel that the parking worker had not read wins, so that the run goes on to compensate.
  const hasMissedCancel = history.stop !== undefined && history.stop.at >= (entry.seen ?? Infinity)
  if (hasMissedCancel) return
  if (entry.refusesSkip && history.uncheckedSkip) countSkips(history, entry.keys, -1)
  history.uncheckedSkip = undefined
  history.parked = entry
  if (entry.cause !== 'code') history.repair = undefined
  history.lastExecutedTurn = entry.passedTo ?? history.lastExecutedTurn
  if (history.parkedSince?.reason !== entry.reason) history.parkedSince = entry
}

export function applyCommand(history: RepairState, entry: CommandEntry, at: number): void {
  const { parked } = history
  if (parked === undefined) return
  history.parked = undefined
  history.revision += 1
  if (entry.type === 'rollBack') {
    history.pivots.clear()
    history.stop = { at, error: entry.error, keys: parked.cause === 'code' ? [] : parked.keys }
    return
  }
  if (parked.cause === 'code') {
    if (entry.type !== 'skip') return
    countSkips(history, parked.keys, 1)
    history.uncheckedSkip = { at, parked }
    return
  }
  if (entry.type === 'retry' && parked.cause === 'failed')
    history.repair = { at, key: parked.keys[0] ?? '' }
  // `retry` acts on all parked calls, and `skip` on one at a time.
  const records = recordsOf(history, parked.keys).slice(0, entry.type === 'skip' ? 1 : undefined)
  if (parked.cause === 'failed' || history.hasCleanup) markMovableAfter(history, records, at)
  for (const record of records) {
    if (entry.type === 'skip') history.complete(record, at, 'skipped', entry.atMs)
    else record.reopen()
  }
}

export function applyResume(history: RepairState, entry: ResumeEntry, at: number): void {
  const records = recordsOf(history, [...entry.keys, ...entry.undone])
  markMovableAfter(history, records, at)
  for (const record of records) record.reopen()
  // A compensated step starts over as if it had never run. The new generation gives it a new id.
  for (const record of recordsOf(history, entry.undone)) {
    history.records.delete(undoKey(record.key))
    record.generation += 1
    record.hasUnknownOutcome = false
    record.isUndone = true
  }
  if (entry.isNewVersion) for (const record of history.order) record.isMovable = true
  if (!entry.isFollowUp) {
    history.repair = { at, key: entry.keys[0] ?? '' }
    // The callers of earlier requests have been told that the run had ended, so no wait may answer them now.
    for (const message of history.messages.values()) message.isRead ||= message.kind === 'request'
  }
  if (entry.input !== undefined) {
    history.inputAt = at
    history.values.delete(callKey('input', '', 1))
  }
  history.stop = undefined
  history.parked = undefined
  history.hasCompensations = false
  history.isStrict = entry.isStrict
  history.deadlineAtMs = entry.deadlineAtMs
  history.revision += 1
}

/** See `RepairEntry` for what each type means. */
export function applyRepair(history: RepairState, entry: RepairEntry, at: number): void {
  if (entry.type === 'repeatable') {
    history.unwound = history.unwound.filter((one) => one.at !== entry.unwoundAt)
    for (const key of entry.keys) {
      const record = history.records.get(key) ?? history.values.get(key)
      if (record !== undefined) record.repeatsAfter ??= entry.unwoundAt ?? at
    }
    return
  }
  if (entry.type === 'replaced') {
    replaceRecord(history, entry.key, at, entry.atMs)
    return
  }
  const record = history.records.get(entry.key)
  if (record === undefined) return
  if (entry.type === 'unwound') history.unwound = [...history.unwound, { at, key: entry.key }]
  else if (entry.type === 'repeated') record.reopen()
  else {
    record.child = entry.child
    record.previousEndId = entry.endId
    record.isReplaceable = entry.isReplaceable === true
  }
}

/** A finished step that can run again with its id. */
export const isPlainStep = (
  history: Pick<RepairState, 'read'>,
  { kind, end, hasUndo, lastAt }: CallRecord,
): boolean =>
  kind === 'step' && end === 'completed' && !hasUndo && !('once' in history.read(lastAt))

/** Frees a key for another call. The old record stays in `order`, so that `reused-names.ts` notices if its code runs again. */
function replaceRecord(history: RepairState, key: string, at: number, atMs: number): void {
  const previous = history.records.get(key) ?? history.values.get(key)
  if (previous === undefined) return
  history.revision += 1
  history.values.delete(key)
  const { repairedAt } = previous
  previous.repairedAt = undefined
  if (!(previous instanceof CallRecord)) return
  if ((previous.kind === 'step' || previous.kind === 'child') && previous.mayHaveEffect)
    previous.replacedAfter = repairedAt
  previous.endAt = undefined
  previous.child = undefined
  const record = new CallRecord(key, at, atMs)
  record.generation = previous.generation + 1
  record.isUndone = true
  // Records are listed in the order of their insertion.
  history.records.delete(key)
  history.records.set(key, record)
  history.order.push(record)
}

function countSkips(
  { records, values }: RepairState,
  keys: readonly string[],
  change: number,
): void {
  for (const key of keys) {
    const record = records.get(key) ?? values.get(key)
    if (record !== undefined) record.skips += change
  }
}

/** The function may have made the later calls only because of an outcome that the operator now replaces. */
function markMovableAfter(
  { order }: RepairState,
  replaced: readonly CallRecord[],
  at: number,
): void {
  const from = replaced.reduce((first, { endAt = at }) => Math.min(first, endAt), at)
  for (const record of order) {
    record.isMovable ||= record.firstAt > from
    const lastAt = record instanceof CallRecord ? record.lastAt : record.firstAt
    if (record.isMovable && lastAt > from) record.repairedAt ??= at
  }
}
