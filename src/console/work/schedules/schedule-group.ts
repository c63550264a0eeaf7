/**
 * What the two kinds of schedules have in common for the console.
 */

import type { RecordStore, RecordWrite, StoredRecord } from '../../../ports/record-store.ts'
import { advancePosition, cursorOf, type Position } from '../../../primitives/cron/clock-gaps.ts'
import type { DueTimes } from '../../../primitives/cron/due-times.ts'
import type { WorkAction, WorkDetail, WorkEntry, WorkFact, WorkStatus } from '../types.ts'

/** The schedules in one space of the record store. */
export interface ScheduleGroup {
  readonly name: string
  readonly space: string
  readonly facts: readonly WorkFact[]
  /** In the order of `records`. */
  toEntries(records: readonly StoredRecord[], nowMs: number): Promise<WorkEntry[]>
  toDetail(record: StoredRecord, nowMs: number): Promise<WorkDetail>
  /** @returns `undefined` if the action would change nothing. */
  planChange(record: StoredRecord, action: WorkAction, nowMs: number): Change | undefined
  /** @returns `false` on a conflict. */
  beforeDiscard?(records: RecordStore, record: StoredRecord): Promise<boolean>
}

export type Change = Pick<RecordWrite, 'value' | 'dueInMs' | 'expiresInMs' | 'wakes'>

/** `late`: a due time has passed and has not been begun. `failing`: the latest run that has ended failed, or the record cannot be read. */
export const statuses: readonly WorkStatus[] = [
  { status: 'active', tone: 'good', actions: ['run-now', 'pause', 'discard'] },
  { status: 'late', tone: 'bad', actions: ['pause', 'discard'] },
  { status: 'failing', tone: 'bad', actions: ['run-now', 'pause', 'discard'] },
  { status: 'paused', tone: 'warn', actions: ['resume', 'run-now', 'discard'] },
]

export const allowedActions = ({ status }: WorkEntry): readonly WorkAction[] =>
  statuses.find((item) => item.status === status)?.actions ?? []

const lateMs = 60_000

/** The fields of a record that an operator sets. */
export interface Control extends Position {
  readonly isPaused?: boolean | undefined
  readonly requestedAtMs?: number | undefined
}

export function deriveState(
  control: Control,
  times: DueTimes | undefined,
  nowMs: number,
): Pick<WorkEntry, 'status' | 'dueAtMs'> {
  if (control.isPaused) return { status: 'paused' }
  const dueAtMs = times?.next(cursorOf(control, nowMs))
  return { status: dueAtMs !== undefined && dueAtMs < nowMs - lateMs ? 'late' : 'active', dueAtMs }
}

/**
 * Applies an operator's action. Runs that were missed during a pause are skipped.
 * @returns `undefined` if nothing changes.
 */
export function applyControl<State extends Control>(
  state: State,
  action: WorkAction,
  nowMs: number,
): State | undefined {
  const { isPaused, requestedAtMs } = state
  if (action === 'pause' && !isPaused) return { ...state, isPaused: true, requestedAtMs: undefined }
  if (action === 'resume' && isPaused)
    return { ...state, isPaused: undefined, ...advancePosition(state, nowMs, nowMs) }
  if (action === 'run-now' && requestedAtMs === undefined) return { ...state, requestedAtMs: nowMs }
  return undefined
}

export function timeFacts({ status, dueAtMs }: WorkEntry, times: DueTimes | undefined): WorkFact[] {
  if (status === 'late') return [{ label: 'Due since', atMs: dueAtMs }]
  const facts: WorkFact[] = []
  let atMs = dueAtMs
  for (const label of ['Next run', 'Then', 'And then']) {
    if (atMs === undefined) break
    facts.push({ label, atMs })
    atMs = times?.next(atMs)
  }
  return facts
}

export function notesOf(
  { status }: WorkEntry,
  { requestedAtMs }: Control,
  lateReason = 'no process runs it, or its previous run has not ended.',
): string[] {
  return [
    status === 'late' && `It is overdue: ${lateReason}`,
    requestedAtMs !== undefined &&
      'A run was requested. It begins once a process is free to run it.',
  ].filter((note) => note !== false)
}
