/**
 * What the two kinds of schedules have in common for the console.
 */

import type { RecordStore, RecordWrite, StoredRecord } from '../../../../core/ports/record-store.ts'
import type { ScheduleBounds } from '../../../../core/primitives/cron/bounds.ts'
import { cursorOf } from '../../../../core/primitives/cron/clock-gaps.ts'
import type { Control } from '../../../../core/primitives/cron/control.ts'
import type { DueTimes } from '../../../../core/primitives/cron/due-times.ts'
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

export function deriveState(
  control: Control,
  times: DueTimes | undefined,
  nowMs: number,
): Pick<WorkEntry, 'status' | 'dueAtMs'> {
  if (control.isPaused) return { status: 'paused' }
  const dueAtMs = times?.next(cursorOf(control, nowMs))
  return { status: dueAtMs !== undefined && dueAtMs < nowMs - lateMs ? 'late' : 'active', dueAtMs }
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

export const boundFacts = ({ startAtMs, endAtMs }: ScheduleBounds = {}): WorkFact[] =>
  [
    { label: 'Start', atMs: startAtMs },
    { label: 'End', atMs: endAtMs },
  ].filter(({ atMs }) => atMs !== undefined)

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
