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
  /** Why a run that is requested now does not begin at once, as a clause. */
  explainWait(record: StoredRecord): Promise<string>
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

export const needsProcess =
  'no process has begun it yet, and only one that defines the schedule can'

/** @param isLate a schedule that is also failing has that status. */
export function flagsOf(status: string, isLate: boolean, { requestedAtMs }: Control): string[] {
  const flags: string[] = []
  if (isLate && status !== 'late') flags.push('overdue')
  if (requestedAtMs !== undefined) flags.push('run-requested')
  return flags
}

const isOverdue = ({ status, flags }: WorkEntry): boolean =>
  status === 'late' || flags?.includes('overdue') === true

/** @param timeZone of a cron line. The page adds the time in the reader's zone. */
export function timeFacts(
  entry: WorkEntry,
  times: DueTimes | undefined,
  timeZone: string | undefined,
): WorkFact[] {
  const labels = isOverdue(entry) ? ['Due since'] : ['Next run', 'Then', 'And then']
  const facts: WorkFact[] = []
  let atMs = entry.dueAtMs
  for (const label of labels) {
    if (atMs === undefined) break
    facts.push({ label, atMs, ...(timeZone && { text: formatInZone(atMs, timeZone) }) })
    atMs = times?.next(atMs)
  }
  return facts
}

/** Swedish has the order of ISO 8601. */
const formatInZone = (atMs: number, timeZone: string): string =>
  `${new Date(atMs).toLocaleString('sv-SE', { timeZone })} in ${timeZone}`

export const boundFacts = ({ startAtMs, endAtMs }: ScheduleBounds = {}): WorkFact[] =>
  [
    { label: 'Start', atMs: startAtMs },
    { label: 'End', atMs: endAtMs },
  ].filter(({ atMs }) => atMs !== undefined)

export function notesOf(entry: WorkEntry, waitReason: string): string[] {
  return [
    isOverdue(entry) && `It is overdue: ${waitReason}.`,
    entry.flags?.includes('run-requested') === true && `A run is requested: ${waitReason}.`,
  ].filter((note) => note !== false)
}
