/**
 * The statements of one `JobWrite`: a conditional change, a look at why it did not apply, and the journal.
 */
import {
  type JobMove,
  type JobWrite,
  reportWithinMs,
  type WriteResult,
} from '../../../ports/jobs/job-exchange.ts'
import { type JobState, neverMs, type StoredStatus } from '../../../ports/jobs/stored-job.ts'
import type { SqlRow, SqlStatement } from '../../../runtime/sql.ts'
import { textOrAbsent } from '../../shared/jobs/job-rows.ts'
import { outcomeOf, repeatKeyOf, statesBefore } from '../../shared/jobs/write-rules.ts'
import { now } from '../counter.ts'
import type { Plan } from './plan.ts'

// ?1 scope, ?2 id, ?3 key, ?4 lease, ?5 receipt, ?6 from, ?7 seen, ?8 mark, ?9 clears, ?10 number of entries, ?11 progress,
// ?12 attempt, ?13 status, ?14 inMs, ?15 status at the end, ?16 result
const JOB = `scope = ?1 AND id = ?2 AND NOT (state = 'ended' AND due <= ${now})`
const HAS_KEY =
  '(?3 IS NOT NULL AND EXISTS (SELECT 1 FROM holdfast_job_entry WHERE job = seq AND name = ?3))'
/** The last one always holds: a statement must name every parameter. */
const conditions = (states: readonly JobState[]): string => `
  ${JOB} AND +state IN (${states.map((state) => `'${state}'`).join(', ')}) AND NOT ${HAS_KEY}
  AND (?4 IS NULL OR lease = ?4) AND (?5 IS NULL OR receipt IS NOT ?5)
  AND (?6 IS NULL OR instr(?6, status) > 0) AND (?7 IS NULL OR entries = ?7)
  AND coalesce(?8, ?9, ?10, ?11, ?12, ?13, ?14, ?15, ?16) IS NOT NULL`

const WOKEN = "state = 'delayed' AND pinned"
const RELEASED = "iif(?14 = 0, 'waiting', 'delayed')"
/** The assignments of each move, and the status after it. */
const moves: Readonly<Record<Exclude<JobMove['to'], 'delete'> | 'none', readonly string[]>> = {
  none: ['', 'status'],
  renew: [`due = ${now} + ?14,`, 'status'],
  release: [
    `state = ${RELEASED}, lease = NULL, due = min(${neverMs}, ${now} + ?14),`,
    `iif(pinned, status, ${RELEASED})`,
  ],
  wake: [`state = iif(${WOKEN}, 'waiting', state), due = iif(${WOKEN}, ${now}, due),`, 'status'],
  promote: [`state = 'waiting', due = ${now}, debounce = NULL,`, "'waiting'"],
  end: [
    `state = iif(child, 'reporting', 'ended'), lease = NULL, debounce = NULL, retain = ?14, result = ?16,
      due = ${now} + iif(child, ${reportWithinMs}, ?14),`,
    '?15',
  ],
  reported: [`state = 'ended', due = ${now} + retain,`, 'status'],
  retry: [`state = 'waiting', due = ${now}, result = NULL,`, "'waiting'"],
}

const changes = Object.fromEntries(
  Object.entries(moves).map(([to, [assignments, after]]) => {
    const status = to === 'end' ? after : `coalesce(?13, ${after})`
    const isKept = to === 'retry' ? 0 : 1
    const sql = `
      UPDATE holdfast_job SET ${assignments}
        status = ${status}, changed = iif(status = ${status}, changed, ${now}), pinned = ?13 IS NOT NULL OR (pinned AND ${isKept}),
        receipt = coalesce(?5, receipt), mark = ?8, entries = iif(?9, 0, entries) + ?10,
        progress = coalesce(?11, iif(${isKept}, progress, NULL)), attempt = coalesce(?12, attempt)
      WHERE ${conditions(statesBefore[to === 'none' ? 'wake' : (to as JobMove['to'])])}
      RETURNING state, status, entries`
    return [to, sql]
  }),
)
const DELETE = `DELETE FROM holdfast_job WHERE ${conditions(['ended'])} RETURNING state, status, entries`
const EXPLAIN = `SELECT state, status, entries, lease, receipt, ${HAS_KEY} AS keyed FROM holdfast_job WHERE changes() = 0 AND ${JOB}`

const MARKED = 'scope = ?1 AND holdfast_job.id = ?2 AND mark = ?3'
const CLEAR = `DELETE FROM holdfast_job_entry WHERE job = (SELECT seq FROM holdfast_job WHERE ${MARKED})`
const APPEND = `
  INSERT INTO holdfast_job_entry (job, position, name, value)
  SELECT seq, entries - ?5 + one.key + 1, one.value ->> 1, one.value ->> 0
  FROM holdfast_job CROSS JOIN json_each(?4) one WHERE ${MARKED}`
/** The journal is keyed by `seq`, so it moves first. */
const REQUEUE = [
  `UPDATE holdfast_job_entry SET job = (SELECT max(seq) + 1 FROM holdfast_job)
    WHERE job = (SELECT seq FROM holdfast_job WHERE ${MARKED})`,
  `UPDATE holdfast_job SET seq = (SELECT max(seq) + 1 FROM holdfast_job) WHERE ${MARKED}`,
]

export function writing(scope: string, write: JobWrite, mark: string): Plan<WriteResult> {
  const { id, move, entries = [] } = write
  const job = [scope, id, repeatKeyOf(write) ?? null]
  const end = move?.to === 'end' ? move : undefined
  const parameters = [
    ...[...job, write.lease, write.receipt, write.from?.join(), write.seen, mark],
    ...[Number(write.clears === true), entries.length, write.progress, write.attempt, write.status],
    ...[move !== undefined && 'inMs' in move ? move.inMs : null, end?.status, end?.result],
  ].map((value) => value ?? null)
  const sql = move?.to === 'delete' ? DELETE : (changes[move?.to ?? 'none'] as string)
  const statements: SqlStatement[] = [
    { sql, parameters },
    { sql: EXPLAIN, parameters: job },
  ]
  if (write.clears) statements.push({ sql: CLEAR, parameters: [scope, id, mark] })
  if (entries.length > 0) {
    const pairs = JSON.stringify(entries.map(({ value, key }) => [value, key]))
    statements.push({ sql: APPEND, parameters: [scope, id, mark, pairs, entries.length] })
  }
  if (move?.to === 'release' && move.requeue)
    statements.push(...REQUEUE.map((text) => ({ sql: text, parameters: [scope, id, mark] })))
  return {
    statements,
    answer([changed, explained]) {
      const applied = changed?.rows[0]
      if (applied !== undefined) return { outcome: 'applied', ...placeOf(applied) }
      const row = explained?.rows[0]
      if (row === undefined) return { outcome: 'absent' }
      const held = { lease: textOrAbsent(row.lease), receipt: textOrAbsent(row.receipt) }
      const outcome = outcomeOf(write, { ...placeOf(row), ...held, hasKey: row.keyed === 1 })
      return { outcome, ...placeOf(row) }
    },
  }
}

const placeOf = (row: SqlRow): { state: JobState; status: StoredStatus; entries: number } => ({
  state: row.state as JobState,
  status: row.status as StoredStatus,
  entries: Number(row.entries),
})
