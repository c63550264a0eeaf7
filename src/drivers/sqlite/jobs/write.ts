/**
 * The statements of one `JobWrite`: a conditional update, a read that shows why it did not apply, and the changes to the
 * journal, output and tags.
 */
import {
  type JobMove,
  type JobSuccessor,
  type JobWrite,
  reportWithinMs,
  type WriteResult,
} from '../../../core/ports/jobs/job-exchange.ts'
import { type JobState, neverMs, type StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import type { SqlRow, SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { optionalText } from '../../shared/jobs/job-rows.ts'
import {
  anyState,
  decideOutcome,
  keepsLaterEntries,
  repeatKeyOf,
  statesByMove,
  successorOf,
} from '../../shared/jobs/write-rules.ts'
import { now } from '../due-clock.ts'
import { holderSql } from './add.ts'
import type { Plan } from './plan.ts'
import { insertTags, tagRow } from './tags.ts'

// The parameters of the statement that changes the job's row. `planWrite` passes them in this order.
//
// | the job  | conditions         | changes                          | the move                                                   |
// | -------- | ------------------ | -------------------------------- | ---------------------------------------------------------- |
// | ?1 scope | ?3 repeat key      | ?8 mark                          | ?14 inMs                                                   |
// | ?2 id    | ?4 lease           | ?9 clears (1: all, 2: the seen)  | `end`: ?15 status, ?16 result                              |
// |          | ?5 receipt         | ?10 number of new entries        | `reschedule`: ?17 atMs, ?18 priority, ?19 input, ?20 meta  |
// |          | ?6 from            | ?11 progress, ?12 attempt        | `retry`: ?17 unique key                                    |
// |          | ?7 entries seen    | ?13 pinned status                | `delete`: ?17 and ?18 the times that a successor expects   |
//
// A batch cannot branch. So the update stores a mark that is unique to the write, and later statements look for it.
const JOB = `scope = ?1 AND id = ?2 AND NOT (state = 'ended' AND due <= ${now})`
const HAS_KEY =
  '(?3 IS NOT NULL AND EXISTS (SELECT 1 FROM holdfast_job_entry WHERE job = seq AND name = ?3))'
/** The last condition is always true. It exists because a statement must mention every parameter. */
const conditions = (states: readonly JobState[]): string => `
  ${JOB} AND +state IN (${states.map((state) => `'${state}'`).join(', ')}) AND NOT ${HAS_KEY}
  AND (?4 IS NULL OR lease = ?4) AND (?5 IS NULL OR receipt IS NOT ?5)
  AND (?6 IS NULL OR instr(?6, status) > 0) AND (?7 IS NULL OR entries = ?7 OR (?9 = 2 AND entries > ?7))
  AND coalesce(?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16) IS NOT NULL`

const CAN_WAKE = "state = 'delayed' AND pinned"
const STATE_AFTER_RELEASE = "iif(?14 = 0, 'waiting', 'delayed')"
/** Null if the due time is unchanged. */
const NEW_DUE = `min(${neverMs}, max(${now}, coalesce(?17, ${now} + ?14)))`
const STATE_AFTER_RESCHEDULE = `CASE ${NEW_DUE} > ${now} WHEN 1 THEN 'delayed' WHEN 0 THEN 'waiting' ELSE state END`
/** The assignments of each move, and the status after it. */
const moves: Readonly<Record<Exclude<JobMove['to'], 'delete'> | 'none', readonly string[]>> = {
  none: ['', 'status'],
  renew: [`due = ${now} + ?14,`, 'status'],
  release: [
    `state = ${STATE_AFTER_RELEASE}, lease = NULL, due = min(${neverMs}, ${now} + ?14),`,
    `iif(pinned, status, ${STATE_AFTER_RELEASE})`,
  ],
  wake: [
    `state = iif(${CAN_WAKE}, 'waiting', state), due = iif(${CAN_WAKE}, ${now}, due),`,
    'status',
  ],
  promote: [`state = 'waiting', due = ${now}, debounce = NULL,`, "'waiting'"],
  reschedule: [
    `state = ${STATE_AFTER_RESCHEDULE}, due = coalesce(${NEW_DUE}, due), debounce = iif(${STATE_AFTER_RESCHEDULE} = 'delayed', debounce, NULL),
      priority = coalesce(?18, priority), input = coalesce(?19, input), meta = coalesce(?20, meta),`,
    `iif(pinned, status, ${STATE_AFTER_RESCHEDULE})`,
  ],
  end: [
    `state = iif(child, 'reporting', 'ended'), lease = NULL, debounce = NULL, retain = ?14, result = ?16,
      due = ${now} + iif(child, ${reportWithinMs}, ?14),`,
    '?15',
  ],
  reported: [`state = 'ended', due = ${now} + retain,`, 'status'],
  retry: [`state = 'waiting', due = ${now}, result = NULL,`, "'waiting'"],
}

/** This store remembers only the last job of a key, so a retry without a key has nothing to check. */
const KEY_IS_FREE = `AND NOT EXISTS (${holderSql('?1', '?17', "'ended'")})`

type UpdatingMove = keyof typeof moves

function updateSql(to: UpdatingMove): string {
  const [assignments, statusAfter] = moves[to]
  const status = to === 'end' ? statusAfter : `coalesce(?13, ${statusAfter})`
  const states = statesByMove[to === 'none' ? 'wake' : to]
  // A retry begins anew, without the pin and the progress.
  const isRetry = to === 'retry'
  const isKept = Number(!isRetry)
  return `
    UPDATE holdfast_job SET ${assignments}
      status = ${status}, changed = iif(status = ${status}, changed, ${now}), pinned = ?13 IS NOT NULL OR (pinned AND ${isKept}),
      receipt = coalesce(?5, receipt), mark = ?8, entries = iif(?9 = 2, entries - ?7, iif(?9, 0, entries)) + ?10,
      progress = coalesce(?11, iif(${isKept}, progress, NULL)), attempt = coalesce(?12, attempt)
    WHERE ${conditions(states)} ${isRetry ? KEY_IS_FREE : ''}
    RETURNING state, status, entries`
}

const updatesByMove = Object.fromEntries(
  Object.keys(moves).map((to) => [to, updateSql(to as UpdatingMove)]),
) as Readonly<Record<UpdatingMove, string>>
const APPEND_IN_ANY_STATE = `UPDATE holdfast_job SET mark = ?8, entries = entries + ?10 WHERE ${conditions(anyState)} RETURNING state, status, entries`
const DELETE = `DELETE FROM holdfast_job WHERE ${conditions(['ended'])}
  AND (?17 IS NULL OR (created = ?17 AND changed = ?18)) RETURNING state, status, entries`
const SUCCEED = `
  INSERT INTO holdfast_job (scope, id, mark, input, meta, grp, priority, entries, child, state, status, created, changed, due)
  SELECT ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, 0, state, state, max(${now}, ?9 + 1), ${now}, due
  FROM (SELECT due, iif(due > ${now}, 'delayed', 'waiting') AS state FROM (SELECT max(${now}, coalesce(?10, ${now} + ?11)) AS due))
  WHERE changes() = 1 RETURNING state, status, entries`
const READ_IF_UNCHANGED = `SELECT state, status, entries, lease, receipt, ${HAS_KEY} AS keyed FROM holdfast_job WHERE changes() = 0 AND ${JOB}`

const MARKED = 'scope = ?1 AND holdfast_job.id = ?2 AND mark = ?3'
const JOURNAL = `job = (SELECT seq FROM holdfast_job WHERE ${MARKED})`
const CLEAR = `DELETE FROM holdfast_job_entry WHERE ${JOURNAL} AND (?4 IS NULL OR position <= ?4)`
/** Positions are shifted through negative numbers, because uniqueness is checked after each row. */
const SHIFT = [
  `UPDATE holdfast_job_entry SET position = -position WHERE ${JOURNAL}`,
  `UPDATE holdfast_job_entry SET position = ?4 - position WHERE ${JOURNAL}`,
] as const
const APPEND = `
  INSERT INTO holdfast_job_entry (job, position, name, value)
  SELECT seq, iif(?6, 0, entries - ?5) + one.key + 1, one.value ->> 1, one.value ->> 0
  FROM holdfast_job CROSS JOIN json_each(?4) one WHERE ${MARKED}`
const OUTPUT = `
  INSERT INTO holdfast_job_output (scope, job, position, value)
  SELECT ?1, ?2, (SELECT coalesce(max(position), 0) FROM holdfast_job_output WHERE scope = ?1 AND job = ?2) + one.key + 1, one.value
  FROM holdfast_job CROSS JOIN json_each(?4) one WHERE ${MARKED}`
const UNTAG = `DELETE FROM holdfast_job_tag WHERE scope = ?1 AND job = (SELECT id FROM holdfast_job WHERE ${MARKED})`
const TAG = `${insertTags} SELECT ${tagRow} FROM holdfast_job CROSS JOIN json_each(?4) tag WHERE ${MARKED}`
const TAKE_KEY = `INSERT OR REPLACE INTO holdfast_job_unique (scope, job, name) SELECT ?1, ?2, ?4 FROM holdfast_job WHERE ${MARKED}`
/** The journal is keyed by `seq`, so it moves first. */
const REQUEUE = [
  `UPDATE holdfast_job_entry SET job = (SELECT max(seq) + 1 FROM holdfast_job) WHERE ${JOURNAL}`,
  `UPDATE holdfast_job SET seq = (SELECT max(seq) + 1 FROM holdfast_job) WHERE ${MARKED}`,
]

/** The statements that follow the change of the job's row, and do nothing unless that has set the mark. */
function dependentStatements(scope: string, write: JobWrite, mark: string): SqlStatement[] {
  const { id, move, entries = [], output = [], tags, clears = false, seen = 0 } = write
  const statements: SqlStatement[] = []
  const add = (sql: string, ...values: SqlValue[]): void => {
    statements.push({ sql, parameters: [scope, id, mark, ...values] })
  }
  if (keepsLaterEntries(write)) {
    add(CLEAR, seen)
    add(SHIFT[0])
    add(SHIFT[1], entries.length - seen)
  } else if (clears) add(CLEAR, null)
  if (entries.length > 0) {
    const pairs = JSON.stringify(entries.map(({ value, key }) => [value, key]))
    add(APPEND, pairs, entries.length, Number(clears))
  }
  if (output.length > 0) add(OUTPUT, JSON.stringify(output))
  if (tags !== undefined) {
    add(UNTAG)
    add(TAG, JSON.stringify(Object.entries(tags)))
  }
  if (move?.to === 'release' && move.requeue) for (const sql of REQUEUE) add(sql)
  if (move?.to === 'retry' && move.unique?.key !== undefined) add(TAKE_KEY, move.unique.key)
  return statements
}

function successorStatements(
  scope: string,
  id: string,
  job: JobSuccessor,
  mark: string,
): SqlStatement[] {
  const { input, meta, group, priority, entries, tags } = job
  const times = [job.replaces.createdAtMs, job.dueAtMs ?? null, job.delayMs]
  return [
    {
      sql: SUCCEED,
      parameters: [scope, id, mark, input, meta, group, priority, entries.length, ...times],
    },
    ...dependentStatements(scope, { id, entries, tags }, mark),
  ]
}

function chooseStatement({ move, evenIfEnded }: JobWrite): string {
  if (move === undefined) return evenIfEnded ? APPEND_IN_ANY_STATE : updatesByMove.none
  return move.to === 'delete' ? DELETE : updatesByMove[move.to]
}

/** The parameters from ?14 on. */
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

export function planWrite(scope: string, write: JobWrite, mark: string): Plan<WriteResult> {
  const { id, move, entries = [] } = write
  const job = [scope, id, repeatKeyOf(write) ?? null]
  const successor = successorOf(move)
  const clears = keepsLaterEntries(write) ? 2 : Number(write.clears === true)
  const parameters = [
    ...job,
    write.lease,
    write.receipt,
    write.from?.join(),
    write.seen,
    mark,
    clears,
    entries.length,
    write.progress,
    write.attempt,
    write.status,
    ...moveParameters(move),
  ].map((value) => value ?? null)
  return {
    statements: [
      { sql: chooseStatement(write), parameters },
      { sql: READ_IF_UNCHANGED, parameters: job },
      ...(successor
        ? successorStatements(scope, id, successor, mark)
        : dependentStatements(scope, write, mark)),
    ],
    parse([changed, unchanged, inserted]) {
      const applied = (successor ? inserted : changed)?.rows[0]
      if (applied !== undefined) return { outcome: 'applied', ...parseState(applied) }
      const row = unchanged?.rows[0]
      if (row === undefined) return { outcome: 'absent' }
      const held = { lease: optionalText(row.lease), receipt: optionalText(row.receipt) }
      const outcome = decideOutcome(write, { ...parseState(row), ...held, hasKey: row.keyed === 1 })
      // `decideOutcome` does not know the conditions of a unique key or a successor.
      return { outcome: outcome === 'applied' ? 'refused' : outcome, ...parseState(row) }
    },
  }
}

const parseState = (row: SqlRow): { state: JobState; status: StoredStatus; entries: number } => ({
  state: row.state as JobState,
  status: row.status as StoredStatus,
  entries: Number(row.entries),
})
