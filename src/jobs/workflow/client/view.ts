/**
 * What `find` shows of a run, and the one read of its journal that `find` and the commands share.
 */

import { hasEnded } from '../../../ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { isInvalidId } from '../../core/options.ts'
import { parseMeta, versionOf } from '../../core/values.ts'
import type {
  WorkflowCall,
  WorkflowCallProgress,
  WorkflowParked,
  WorkflowView,
} from '../contract.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { type ParkedEntry, partsOf, type SignalEntry, undoKeyOf } from '../replay/entries.ts'
import { History } from '../replay/history.ts'

export async function readHistory(core: JobClient, id: string): Promise<History> {
  const history = new History(id, core.values)
  for (const stored of await core.journal(id)) history.append(stored)
  return history
}

export async function findRun(
  core: JobClient,
  id: string,
): Promise<WorkflowView<unknown, unknown> | undefined> {
  const job = isInvalidId(id) ? undefined : await core.get(id)
  if (job === undefined) return undefined
  const history = job.entries === 0 ? new History(id, core.values) : await readHistory(core, id)
  const { records, messages, parked, stop, continuations } = history
  const isOver = hasEnded(job.status)
  const { forkOf } = parseMeta(job.meta)
  return {
    ...core.toSummary(job),
    version: versionOf(parseMeta(job.meta)),
    continuations,
    ...(forkOf !== undefined && { forkOf: forkOf.slice(0, forkOf.lastIndexOf('@')) }),
    steps: [...records.values()].flatMap((record) =>
      record.isUndo || record.kind === 'begin' ? [] : [callOf(history, record, isOver)],
    ),
    signals: [...messages.values()]
      .filter(({ kind, isRead }) => kind === 'signal' && !isRead)
      .map(({ at, name, atMs }) => ({
        name,
        payload: (history.read(at) as SignalEntry).payload,
        sentAtMs: atMs,
      })),
    ...(job.status === 'parked' && parked !== undefined ? { parked: parkedOf(parked) } : {}),
    ...(stop?.error === undefined || isOver ? {} : { failure: stop.error }),
  }
}

export function parkedOf(entry: ParkedEntry): WorkflowParked {
  const { cause, keys, reason, error, expected, got, atMs } = entry
  return {
    cause,
    ...(keys[0] !== undefined && { step: partsOf(keys[0]).name }),
    reason,
    ...(expected !== undefined && got !== undefined && { expected, got }),
    ...(error !== undefined && { error }),
    sinceMs: atMs,
  }
}

export function callOf(history: History, record: CallRecord, isOver: boolean): WorkflowCall {
  const { kind, name, number } = partsOf(record.key)
  const undo = history.records.get(undoKeyOf(record.key))
  // A child can outlive the run, and compensation waits for it.
  const isAbandoned =
    isOver ||
    (history.stop !== undefined &&
      !record.isUndo &&
      !record.isCleanup &&
      kind !== 'child' &&
      (kind !== 'step' || record.dueAtMs !== undefined))
  return {
    kind: kind === 'begin' ? 'child' : kind,
    name,
    number,
    ...progressOf(history, record, isAbandoned),
    ...(record.child === undefined ? {} : { child: record.child }),
    ...(undo === undefined ? {} : { compensation: progressOf(history, undo, isOver) }),
  }
}

function progressOf(
  history: History,
  record: CallRecord,
  isAbandoned: boolean,
): WorkflowCallProgress {
  const { end, attempts, startedAtMs, dueAtMs, endedAtMs, error, errors } = record
  const isTimer = !record.isWork
  const open = isTimer || dueAtMs !== undefined ? 'waiting' : 'running'
  const result = history.resultOf(record)
  return {
    status: end ?? (isAbandoned ? 'cancelled' : open),
    attempts,
    startedAtMs,
    ...(dueAtMs === undefined || (end !== undefined && !isTimer) ? {} : { dueAtMs }),
    ...(endedAtMs === undefined ? {} : { endedAtMs }),
    ...(result === undefined ? {} : { result }),
    ...(error === undefined ? {} : { error }),
    errors,
  }
}
