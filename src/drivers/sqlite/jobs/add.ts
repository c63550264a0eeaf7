/**
 * The statements that add jobs. All jobs of a call are passed as one JSON array.
 *
 * A batch cannot branch, so every statement runs for all jobs and selects those that it concerns. The order is: delete
 * expired jobs with these ids, read what will not be added (existing ids and holders of unique keys), update the
 * debounced jobs, and insert the rest. The insert stores the call's `mark`, by which the later statements find the new
 * rows.
 *
 * In every statement ?1 is the scope, ?2 the JSON array, and ?3 the mark.
 */
import type { AddResult, NewJob } from '../../../core/ports/jobs/job-store.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { now } from '../due-clock.ts'
import type { Plan } from './plan.ts'
import { insertTags, tagRow } from './tags.ts'

const IDS = 'scope = ?1 AND id IN (SELECT value FROM json_each(?2))'
const DELETE_EXPIRED = `DELETE FROM holdfast_job INDEXED BY sqlite_autoindex_holdfast_job_1 WHERE ${IDS} AND state = 'ended' AND due <= ${now}`
const FIND_EXISTING = `SELECT id, input, meta FROM holdfast_job WHERE ${IDS}`

/** The fields of a job in ?2, as `json_each` gives them. The positions are those of `encodeJob`. */
const given = {
  id: 'value ->> 0',
  input: 'value ->> 1',
  meta: 'value ->> 2',
  group: 'value ->> 3',
  priority: 'value ->> 4',
  delayMs: 'value ->> 5',
  hasParent: 'value ->> 6',
  debounceKey: 'value ->> 7',
  delayMaxMs: 'value ->> 8',
  entryValue: 'value ->> 9',
  entryKey: 'value ->> 10',
  dueAtMs: 'value ->> 11',
  uniqueKey: 'value ->> 12',
  uniqueUntil: 'value ->> 13',
} as const

/** A debounced job that has become due takes no more repeats, so a new one can have its key. */
const CLOSE_DEBOUNCE = `
  UPDATE holdfast_job SET debounce = NULL
  WHERE scope = ?1 AND debounce IN (SELECT ${given.debounceKey} FROM json_each(?2)) AND due <= ${now}`
/** In a plain join, SQLite would read every debounced job of the name. */
const DEBOUNCE = `
  WITH found AS MATERIALIZED (
    SELECT seq AS target, value FROM json_each(?2) CROSS JOIN holdfast_job WHERE scope = ?1 AND debounce = ${given.debounceKey})
  UPDATE holdfast_job SET input = ${given.input}, meta = ${given.meta}, latest = latest, due = min(latest, ${now} + (${given.delayMs}))
  FROM found WHERE seq IN (SELECT target FROM found) AND seq = target
  RETURNING holdfast_job.id, debounce`

/** Selects the id of the job that a duplicate with this unique key joins. */
export const holderSql = (scope: string, key: string, until: string): string => `
  SELECT job.id FROM holdfast_job_unique own CROSS JOIN holdfast_job job ON job.scope = own.scope AND job.id = own.job
  WHERE own.scope = ${scope} AND own.name = ${key} AND +state NOT IN ('reporting', 'ended') AND (${until} = 'ended' OR started IS NULL)`
const FIND_HOLDER = holderSql('?1', given.uniqueKey, given.uniqueUntil)
const FIND_JOINED = `SELECT ${given.uniqueKey} AS name, (${FIND_HOLDER}) AS id FROM json_each(?2) WHERE ${given.uniqueKey} IS NOT NULL`
const CLAIM_UNIQUE_KEYS = `
  INSERT OR REPLACE INTO holdfast_job_unique (scope, job, name)
  SELECT ?1, job.id, ${given.uniqueKey} FROM json_each(?2) CROSS JOIN holdfast_job job
  WHERE ${given.uniqueKey} IS NOT NULL AND scope = ?1 AND job.id = ${given.id} AND mark = ?3`

const initialState = (delay: string): string => `iif(${delay} = 0, 'waiting', 'delayed')`
const insert = (delay: string, condition: string): string => `
  INSERT OR IGNORE INTO holdfast_job
    (scope, id, input, meta, grp, priority, child, debounce, latest, entries, state, status, created, changed, due, mark)
  SELECT ?1, ${given.id}, ${given.input}, ${given.meta}, ${given.group}, ${given.priority}, ${given.hasParent}, ${given.debounceKey}, ${now} + (${given.delayMaxMs}),
    ${given.entryValue} IS NOT NULL, ${initialState(delay)}, ${initialState(delay)}, ${now}, ${now}, ${now} + ${delay}, ?3
  FROM json_each(?2) ${condition} ORDER BY key`
const INSERT = insert(`(${given.delayMs})`, '')
/**
 * The insert for jobs with `dueAtMs` or `unique`. It reads the table that it writes, so SQLite first copies the rows to a
 * temporary table.
 */
const INSERT_WITH_OPTIONS = insert(
  `coalesce(max(0, (${given.dueAtMs}) - ${now}), ${given.delayMs})`,
  `WHERE NOT EXISTS (${FIND_HOLDER})`,
)
const INSERT_FIRST_ENTRIES = `
  INSERT INTO holdfast_job_entry (job, position, name, value)
  SELECT seq, 1, one.${given.entryKey}, one.${given.entryValue} FROM json_each(?2) one CROSS JOIN holdfast_job
  WHERE scope = ?1 AND holdfast_job.id = one.${given.id} AND mark = ?3 AND entries = 1`
/** Tags the jobs that were added, and those whose input was replaced. ?2 has the id, debounce key and tags of each. */
const INSERT_TAGS = `
  ${insertTags} SELECT ${tagRow}
  FROM json_each(?2) one CROSS JOIN holdfast_job CROSS JOIN json_each(one.value, '$[2]') tag
  WHERE seq = iif(one.value ->> 1 IS NULL,
    (SELECT seq FROM holdfast_job job WHERE scope = ?1 AND job.id = one.value ->> 0 AND mark = ?3),
    (SELECT seq FROM holdfast_job WHERE scope = ?1 AND debounce = one.value ->> 1))`

const hasOptions = (job: NewJob): boolean => job.dueAtMs !== undefined || job.unique !== undefined

const encodeJob = (job: NewJob): readonly unknown[] => [
  job.id,
  job.input,
  job.meta,
  job.group,
  job.priority,
  job.delayMs,
  Number(job.hasParent),
  job.debounce?.key,
  job.debounce?.delayMaxMs,
  job.entry?.value,
  job.entry?.key,
  ...(hasOptions(job) ? [job.dueAtMs, job.unique?.key, job.unique?.until] : []),
]

export function planAdd(scope: string, jobs: readonly NewJob[], mark: string): Plan<AddResult[]> {
  const idValues = [scope, JSON.stringify(jobs.map(({ id }) => id))]
  const jobValues = [scope, JSON.stringify(jobs.map(encodeJob))]
  const when = (isNeeded: boolean, ...statements: SqlStatement[]): SqlStatement[] =>
    isNeeded ? statements : []
  const debounces = jobs.some((job) => job.debounce !== undefined)
  const joins = jobs.some((job) => job.unique !== undefined)
  const tagged = jobs.flatMap(({ id, debounce, tags }) =>
    tags === undefined ? [] : [[id, debounce?.key, Object.entries(tags)]],
  )
  return {
    statements: [
      { sql: DELETE_EXPIRED, parameters: idValues },
      { sql: FIND_EXISTING, parameters: idValues },
      ...when(joins, { sql: FIND_JOINED, parameters: jobValues }),
      ...when(
        debounces,
        { sql: CLOSE_DEBOUNCE, parameters: jobValues },
        { sql: DEBOUNCE, parameters: jobValues },
      ),
      {
        sql: jobs.some(hasOptions) ? INSERT_WITH_OPTIONS : INSERT,
        parameters: [...jobValues, mark],
      },
      ...when(joins, { sql: CLAIM_UNIQUE_KEYS, parameters: [...jobValues, mark] }),
      ...when(
        jobs.some((job) => job.entry !== undefined),
        { sql: INSERT_FIRST_ENTRIES, parameters: [...jobValues, mark] },
      ),
      ...when(tagged.length > 0, {
        sql: INSERT_TAGS,
        parameters: [scope, JSON.stringify(tagged), mark],
      }),
    ],
    parse(results) {
      // The indexes follow the order of the statements above.
      const existing = new Map(results[1]?.rows.map((row) => [row.id, row]))
      const joined = new Map(joins ? results[2]?.rows.map((row) => [row.name, row.id]) : [])
      const debounced = new Map(
        debounces ? results[joins ? 4 : 3]?.rows.map((row) => [row.debounce, row.id]) : [],
      )
      return jobs.map(({ id, debounce, unique }): AddResult => {
        const holder = unique && joined.get(unique.key)
        if (holder != null) return { outcome: 'joined', id: String(holder) }
        const replaced = debounce && debounced.get(debounce.key)
        if (replaced !== undefined) return { outcome: 'debounced', id: String(replaced) }
        const row = existing.get(id)
        if (row === undefined) return { outcome: 'added' }
        return { outcome: 'exists', input: String(row.input), meta: String(row.meta) }
      })
    },
  }
}
