/**
 * The statements of one `JobWrite`. A batch cannot branch, so all of them run, and each checks for itself whether it applies:
 *
 * 1. One statement changes the job's row if the write's conditions hold (`write-row.ts`). It stores a mark that is
 *    unique to the write.
 * 2. If that changed nothing, a read of the row shows why.
 * 3. The statements for the journal, output and tags do nothing unless the row has the mark.
 *
 * The order matters, because `changes()` is the number of rows that the latest write has changed.
 */
import type { JobSuccessor, JobWrite, WriteResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobState, StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import type { SqlRow, SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { optionalText } from '../../shared/jobs/job-rows.ts'
import { decideOutcome, keepsLaterEntries, successorOf } from '../../shared/jobs/write-rules.ts'
import { now } from '../due-clock.ts'
import type { Plan } from './plan.ts'
import { insertTags, tagRow } from './tags.ts'
import { changeRow, readIfUnchanged } from './write-row.ts'

// In the statements here, ?1 is the scope, ?2 the job's id and ?3 the mark.
const MARKED = 'scope = ?1 AND holdfast_job.id = ?2 AND mark = ?3'
const JOURNAL = `job = (SELECT seq FROM holdfast_job WHERE ${MARKED})`

/** Deletes the entries up to position ?4, or all if that is null. */
const CLEAR = `DELETE FROM holdfast_job_entry WHERE ${JOURNAL} AND (?4 IS NULL OR position <= ?4)`
/** These two add ?4 to every position. They go through negative numbers, because uniqueness is checked after each row. */
const NEGATE_POSITIONS = `UPDATE holdfast_job_entry SET position = -position WHERE ${JOURNAL}`
const SHIFT_NEGATED = `UPDATE holdfast_job_entry SET position = ?4 - position WHERE ${JOURNAL}`
/**
 * ?4 is a list of `[value, key]`, and ?5 its length, which the job's `entries` already includes. If ?6 says that the journal was
 * cleared, the new entries come first, before any that were kept.
 */
const APPEND = `
  INSERT INTO holdfast_job_entry (job, position, name, value)
  SELECT seq, iif(?6, 0, entries - ?5) + one.key + 1, one.value ->> 1, one.value ->> 0
  FROM holdfast_job CROSS JOIN json_each(?4) one WHERE ${MARKED}`
/** Appends the values in the list ?4. */
const OUTPUT = `
  INSERT INTO holdfast_job_output (scope, job, position, value)
  SELECT ?1, ?2, (SELECT coalesce(max(position), 0) FROM holdfast_job_output WHERE scope = ?1 AND job = ?2) + one.key + 1, one.value
  FROM holdfast_job CROSS JOIN json_each(?4) one WHERE ${MARKED}`
const UNTAG = `DELETE FROM holdfast_job_tag WHERE scope = ?1 AND job = (SELECT id FROM holdfast_job WHERE ${MARKED})`
/** ?4 is a list of `[name, value]`. */
const TAG = `${insertTags} SELECT ${tagRow} FROM holdfast_job CROSS JOIN json_each(?4) tag WHERE ${MARKED}`
/** Makes the job the holder of the unique key ?4. */
const TAKE_KEY = `INSERT OR REPLACE INTO holdfast_job_unique (scope, job, name) SELECT ?1, ?2, ?4 FROM holdfast_job WHERE ${MARKED}`
/** A new `seq` puts the job behind the others of its priority. The journal is keyed by `seq`, so it moves first. */
const REQUEUE = [
  `UPDATE holdfast_job_entry SET job = (SELECT max(seq) + 1 FROM holdfast_job) WHERE ${JOURNAL}`,
  `UPDATE holdfast_job SET seq = (SELECT max(seq) + 1 FROM holdfast_job) WHERE ${MARKED}`,
]
/**
 * Inserts a successor if the write has just deleted the job of that id. ?4 to ?8 are the columns in their order. ?9 is when the
 * deleted job was created: the successor's time is later, which tells the two apart. It is due at ?10, or else after the delay ?11.
 */
const INSERT_SUCCESSOR = `
  INSERT INTO holdfast_job (scope, id, mark, input, meta, grp, priority, entries, child, state, status, created, changed, due)
  SELECT ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, 0, state, state, max(${now}, ?9 + 1), ${now}, due
  FROM (SELECT due, iif(due > ${now}, 'delayed', 'waiting') AS state FROM (SELECT max(${now}, coalesce(?10, ${now} + ?11)) AS due))
  WHERE changes() = 1 RETURNING state, status, entries`

/** The statements that follow the change of the job's row, and do nothing unless that has set the mark. */
function dependentStatements(scope: string, write: JobWrite, mark: string): SqlStatement[] {
  const { id, move, entries = [], output = [], tags, clears = false, seen = 0 } = write
  const statements: SqlStatement[] = []
  const add = (sql: string, ...values: SqlValue[]): void => {
    statements.push({ sql, parameters: [scope, id, mark, ...values] })
  }
  if (keepsLaterEntries(write)) {
    // The new entries replace those that the writer has seen, and the later ones move behind them.
    add(CLEAR, seen)
    add(NEGATE_POSITIONS)
    add(SHIFT_NEGATED, entries.length - seen)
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
      sql: INSERT_SUCCESSOR,
      parameters: [scope, id, mark, input, meta, group, priority, entries.length, ...times],
    },
    ...dependentStatements(scope, { id, entries, tags }, mark),
  ]
}

export function planWrite(scope: string, write: JobWrite, mark: string): Plan<WriteResult> {
  const successor = successorOf(write.move)
  return {
    statements: [
      changeRow(scope, write, mark),
      readIfUnchanged(scope, write),
      ...(successor
        ? successorStatements(scope, write.id, successor, mark)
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
