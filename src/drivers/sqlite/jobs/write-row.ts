/**
 * The statement that changes a job's row if the conditions of a `JobWrite` hold, and the read that shows why it did not.
 * `write.ts` puts them into a batch. The conditions are those of `decideOutcome` in `shared/jobs/write-rules.ts`.
 */
import {
  type JobMove,
  type JobWrite,
  reportWithinMs,
} from '../../../core/ports/jobs/job-exchange.ts'
import { type JobState, neverMs } from '../../../core/ports/jobs/stored-job.ts'
import type { SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import {
  anyState,
  keepsLaterEntries,
  repeatKeyOf,
  statesByMove,
} from '../../shared/jobs/write-rules.ts'
import { now } from '../due-clock.ts'
import { holderSql } from './add.ts'

/** The parameters, in the order in which `changeRow` passes them. What a write does not give is null. */
const given = {
  scope: '?1',
  id: '?2',
  repeatKey: '?3',
  lease: '?4',
  receipt: '?5',
  /** The allowed statuses, separated by commas. */
  from: '?6',
  seen: '?7',
  mark: '?8',
  /** One of `clearCodes`. */
  clears: '?9',
  newEntries: '?10',
  progress: '?11',
  attempt: '?12',
  pinnedStatus: '?13',
  inMs: '?14',
  endStatus: '?15',
  result: '?16',
  // Only the move `reschedule` has these.
  atMs: '?17',
  priority: '?18',
  input: '?19',
  meta: '?20',
  // Only `retry` has this.
  uniqueKey: '?17',
  // Only `delete` has these, if a successor replaces the job.
  replacedCreated: '?17',
  replacedChanged: '?18',
} as const

/** Which entries of the journal a write removes. */
const clearCodes = { none: 0, all: 1, seen: 2 } as const
const KEEPS_LATER = `${given.clears} = ${clearCodes.seen}`

/** A job whose retention is over is absent, although its row may still be there. */
const IS_THE_JOB = `scope = ${given.scope} AND id = ${given.id} AND NOT (state = 'ended' AND due <= ${now})`
const HAS_REPEAT_KEY = `(${given.repeatKey} IS NOT NULL AND EXISTS (SELECT 1 FROM holdfast_job_entry WHERE job = seq AND name = ${given.repeatKey}))`
/** Always true, because the mark is never null. It exists because a statement must mention every parameter. */
const MENTIONS_ALL = 'coalesce(?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16) IS NOT NULL'

/** The plus sign keeps SQLite from searching by state instead of by id. */
const conditions = (states: readonly JobState[]): string => `
  ${IS_THE_JOB}
  AND +state IN (${states.map((state) => `'${state}'`).join(', ')})
  AND NOT ${HAS_REPEAT_KEY}
  AND (${given.lease} IS NULL OR lease = ${given.lease})
  AND (${given.receipt} IS NULL OR receipt IS NOT ${given.receipt})
  AND (${given.from} IS NULL OR instr(${given.from}, status) > 0)
  AND (${given.seen} IS NULL OR entries = ${given.seen} OR (${KEEPS_LATER} AND entries > ${given.seen}))
  AND ${MENTIONS_ALL}`

// In an update, a column on the right of an assignment has its old value. So a new state is an expression that is repeated
// wherever it is needed.
const CAN_WAKE = "state = 'delayed' AND pinned"
const STATE_AFTER_RELEASE = `iif(${given.inMs} = 0, 'waiting', 'delayed')`
/** Null if the due time is unchanged. */
const NEW_DUE = `min(${neverMs}, max(${now}, coalesce(${given.atMs}, ${now} + ${given.inMs})))`
const STATE_AFTER_RESCHEDULE = `CASE ${NEW_DUE} > ${now} WHEN 1 THEN 'delayed' WHEN 0 THEN 'waiting' ELSE state END`

type UpdatingMove = Exclude<JobMove['to'], 'delete'> | 'none'

interface MoveSql {
  readonly assignments: readonly string[]
  /** The status after the move, unless the write pins one. */
  readonly status: string
}

const moves: Readonly<Record<UpdatingMove, MoveSql>> = {
  none: { assignments: [], status: 'status' },
  renew: { assignments: [`due = ${now} + ${given.inMs}`], status: 'status' },
  release: {
    assignments: [
      `state = ${STATE_AFTER_RELEASE}`,
      'lease = NULL',
      `due = min(${neverMs}, ${now} + ${given.inMs})`,
    ],
    status: `iif(pinned, status, ${STATE_AFTER_RELEASE})`,
  },
  wake: {
    assignments: [
      `state = iif(${CAN_WAKE}, 'waiting', state)`,
      `due = iif(${CAN_WAKE}, ${now}, due)`,
    ],
    status: 'status',
  },
  promote: {
    assignments: ["state = 'waiting'", `due = ${now}`, 'debounce = NULL'],
    status: "'waiting'",
  },
  reschedule: {
    assignments: [
      `state = ${STATE_AFTER_RESCHEDULE}`,
      `due = coalesce(${NEW_DUE}, due)`,
      `debounce = iif(${STATE_AFTER_RESCHEDULE} = 'delayed', debounce, NULL)`,
      `priority = coalesce(${given.priority}, priority)`,
      `input = coalesce(${given.input}, input)`,
      `meta = coalesce(${given.meta}, meta)`,
    ],
    status: `iif(pinned, status, ${STATE_AFTER_RESCHEDULE})`,
  },
  // The retention of a child begins only with `reported`, when its parent has been told.
  end: {
    assignments: [
      "state = iif(child, 'reporting', 'ended')",
      'lease = NULL',
      'debounce = NULL',
      `retain = ${given.inMs}`,
      `result = ${given.result}`,
      `due = ${now} + iif(child, ${reportWithinMs}, ${given.inMs})`,
    ],
    status: given.endStatus,
  },
  reported: { assignments: ["state = 'ended'", `due = ${now} + retain`], status: 'status' },
  retry: {
    assignments: ["state = 'waiting'", `due = ${now}`, 'result = NULL'],
    status: "'waiting'",
  },
}

/** This store remembers only the last job of a key, so a retry without a key has nothing to check. */
const KEY_IS_FREE = `AND NOT EXISTS (${holderSql(given.scope, given.uniqueKey, "'ended'")})`
const KEPT_ENTRIES = `iif(${KEEPS_LATER}, entries - ${given.seen}, iif(${given.clears}, 0, entries))`

function updateSql(to: UpdatingMove): string {
  const move = moves[to]
  const status = to === 'end' ? move.status : `coalesce(${given.pinnedStatus}, ${move.status})`
  // Like `wake`, a write without a move needs an unfinished job.
  const states = statesByMove[to === 'none' ? 'wake' : to]
  // A retry begins anew, without the pin and the progress.
  const isRetry = to === 'retry'
  const isKept = Number(!isRetry)
  const assignments = [
    ...move.assignments,
    `status = ${status}`,
    `changed = iif(status = ${status}, changed, ${now})`,
    `pinned = ${given.pinnedStatus} IS NOT NULL OR (pinned AND ${isKept})`,
    `receipt = coalesce(${given.receipt}, receipt)`,
    `mark = ${given.mark}`,
    `entries = ${KEPT_ENTRIES} + ${given.newEntries}`,
    `progress = coalesce(${given.progress}, iif(${isKept}, progress, NULL))`,
    `attempt = coalesce(${given.attempt}, attempt)`,
  ]
  return `
    UPDATE holdfast_job SET ${assignments.join(', ')}
    WHERE ${conditions(states)} ${isRetry ? KEY_IS_FREE : ''}
    RETURNING state, status, entries`
}

const updatesByMove = Object.fromEntries(
  Object.keys(moves).map((to) => [to, updateSql(to as UpdatingMove)]),
) as Readonly<Record<UpdatingMove, string>>

const APPEND_IN_ANY_STATE = `
  UPDATE holdfast_job SET mark = ${given.mark}, entries = entries + ${given.newEntries}
  WHERE ${conditions(anyState)} RETURNING state, status, entries`

/** A successor replaces only the very job that its writer has read. */
const DELETE = `
  DELETE FROM holdfast_job WHERE ${conditions(['ended'])}
  AND (${given.replacedCreated} IS NULL OR (created = ${given.replacedCreated} AND changed = ${given.replacedChanged}))
  RETURNING state, status, entries`

const READ_IF_UNCHANGED = `
  SELECT state, status, entries, lease, receipt, ${HAS_REPEAT_KEY} AS keyed
  FROM holdfast_job WHERE changes() = 0 AND ${IS_THE_JOB}`

function chooseStatement({ move, evenIfEnded }: JobWrite): string {
  if (move === undefined) return evenIfEnded ? APPEND_IN_ANY_STATE : updatesByMove.none
  return move.to === 'delete' ? DELETE : updatesByMove[move.to]
}

function clearCodeOf(write: JobWrite): number {
  if (keepsLaterEntries(write)) return clearCodes.seen
  return write.clears === true ? clearCodes.all : clearCodes.none
}

/** The parameters from `given.inMs` on. */
function moveParameters(move: JobMove | undefined): (SqlValue | undefined)[] {
  switch (move?.to) {
    case 'renew':
    case 'release':
      return [move.inMs, null, null]
    case 'end':
      return [move.inMs, move.status, move.result]
    case 'reschedule':
      return [move.inMs, null, null, move.atMs, move.priority, move.input, move.meta]
    case 'retry':
      return [null, null, null, move.unique?.key]
    case 'delete': {
      const replaced = move.successor?.replaces
      return [null, null, null, replaced?.createdAtMs, replaced?.changedAtMs]
    }
    default:
      return [null, null, null]
  }
}

/** Returns the job's state, status and number of entries if it changed the row. */
export function changeRow(scope: string, write: JobWrite, mark: string): SqlStatement {
  const parameters = [
    scope,
    write.id,
    repeatKeyOf(write),
    write.lease,
    write.receipt,
    write.from?.join(),
    write.seen,
    mark,
    clearCodeOf(write),
    write.entries?.length ?? 0,
    write.progress,
    write.attempt,
    write.status,
    ...moveParameters(write.move),
  ].map((value) => value ?? null)
  return { sql: chooseStatement(write), parameters }
}

/** Must directly follow `changeRow`. Returns no row if that applied, or if the job is absent. */
export const readIfUnchanged = (scope: string, write: JobWrite): SqlStatement => ({
  sql: READ_IF_UNCHANGED,
  parameters: [scope, write.id, repeatKeyOf(write) ?? null],
})
