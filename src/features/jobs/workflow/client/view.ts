/**
 * What `find` shows of a run, and the one read of its journal that `find` and the commands share.
 */

import { hasEnded } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { isInvalidId } from '../../core/options.ts'
import { parseMeta, versionOf } from '../../core/values.ts'
import type { Ticket } from '../exclusive/tickets.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { type ParkedEntry, parseCallKey, type SignalEntry, undoKey } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import type { WorkflowCall, WorkflowCallProgress, WorkflowParked, WorkflowView } from '../types.ts'

export async function readHistory(client: JobClient, id: string): Promise<History> {
  const history = new History(id, client.values)
  for (const stored of await client.journal(id)) history.append(stored)
  return history
}

export async function findRun(
  client: JobClient,
  id: string,
): Promise<WorkflowView<unknown, unknown> | undefined> {
  const job = isInvalidId(id) ? undefined : await client.get(id)
  if (job === undefined) return undefined
  const history = job.entries === 0 ? new History(id, client.values) : await readHistory(client, id)
  const { records, parked, stop, continuations } = history
  const hasRunEnded = hasEnded(job.status)
  const { forkOf } = parseMeta(job.meta)
  return {
    ...client.toSummary(job),
    version: history.version ?? versionOf(parseMeta(job.meta)),
    continuations,
    ...(forkOf !== undefined && { forkOf: forkOf.slice(0, forkOf.lastIndexOf('@')) }),
    steps: [...records.values()].flatMap((record) =>
      record.isUndo || record.kind === 'begin' ? [] : [toCallView(history, record, hasRunEnded)],
    ),
    signals: history
      .unreadMessages()
      .filter(({ kind }) => kind === 'signal')
      .map(({ at, name, atMs }) => ({
        name,
        payload: (history.read(at) as SignalEntry).payload,
        sentAtMs: atMs,
      })),
    ...(job.status === 'parked' && parked && { parked: toParkedView(parked) }),
    ...(stop?.error && !hasRunEnded && { failure: stop.error }),
  }
}

export function toParkedView(entry: ParkedEntry): WorkflowParked {
  const { cause, keys, reason, error, expected, got, atMs } = entry
  return {
    cause,
    ...(keys[0] !== undefined && { step: parseCallKey(keys[0]).name }),
    reason,
    ...(expected !== undefined && got !== undefined && { expected, got }),
    ...(error !== undefined && { error }),
    sinceMs: atMs,
  }
}

export function toCallView(
  history: History,
  record: CallRecord,
  hasRunEnded: boolean,
): WorkflowCall {
  const { kind, name, number } = parseCallKey(record.key)
  const undo = history.records.get(undoKey(record.key))
  const progress = toCallProgress(history, record, hasRunEnded || isAbandoned(history, record))
  const ticket = hasRunEnded ? undefined : history.tickets.byCall.get(record.key)
  return {
    kind: kind === 'begin' ? 'child' : kind,
    name,
    number,
    ...(ticket === undefined ? progress : withTicket(progress, ticket)),
    ...(record.child && { child: record.child }),
    ...(undo && { compensation: toCallProgress(history, undo, hasRunEnded) }),
  }
}

/** Whether a cancel or failure has left this open call behind. */
function isAbandoned({ stop }: History, record: CallRecord): boolean {
  if (stop === undefined || record.isUndo || record.isCleanup) return false
  // A child can outlive the run, and compensation waits for it.
  if (record.kind === 'child') return false
  const isRunningStep = record.kind === 'step' && record.dueAtMs === undefined
  return !isRunningStep
}

/** The call of `flow.exclusive` ends with the grant, but users see it last for as long as its ticket. */
function withTicket(progress: WorkflowCallProgress, { state }: Ticket): WorkflowCallProgress {
  const { endedAtMs: _, ...open } = progress
  if (state === 'granted') return { ...open, status: 'running' }
  return state === 'requested' ? { ...open, status: 'waiting' } : progress
}

function toCallProgress(
  history: History,
  record: CallRecord,
  isOver: boolean,
): WorkflowCallProgress {
  const { end, attempts, startedAtMs, dueAtMs, endedAtMs, error, errors } = record
  const isTimer = !record.isWork
  const openStatus = isTimer || dueAtMs !== undefined ? 'waiting' : 'running'
  const showsDueTime = isTimer || end === undefined
  const result = history.resultOf(record)
  return {
    status: end ?? (isOver ? 'cancelled' : openStatus),
    attempts,
    startedAtMs,
    ...(dueAtMs !== undefined && showsDueTime && { dueAtMs }),
    ...(endedAtMs !== undefined && { endedAtMs }),
    ...(result !== undefined && { result }),
    ...(error !== undefined && { error }),
    errors,
  }
}
