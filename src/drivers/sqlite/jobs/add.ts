/**
 * The statements that add jobs. All jobs of a call travel as one JSON array.
 */
import type { AddResult, NewJob } from '../../../ports/jobs/job-store.ts'
import type { SqlStatement } from '../../../runtime/sql.ts'
import { now } from '../counter.ts'
import type { Plan } from './plan.ts'
import { insertTags, tagRow } from './tags.ts'

const IDS = 'scope = ?1 AND id IN (SELECT value FROM json_each(?2))'
const FORGET = `DELETE FROM holdfast_job INDEXED BY sqlite_autoindex_holdfast_job_1 WHERE ${IDS} AND state = 'ended' AND due <= ${now}`
const EXISTING = `SELECT id, input, meta FROM holdfast_job WHERE ${IDS}`

const CLOSE_DEBOUNCE = `
  UPDATE holdfast_job SET debounce = NULL
  WHERE scope = ?1 AND debounce IN (SELECT value ->> 7 FROM json_each(?2)) AND due <= ${now}`
/** In a plain join, SQLite would read every debounced job of the name. */
const DEBOUNCE = `
  WITH found AS MATERIALIZED (
    SELECT seq AS target, value FROM json_each(?2) CROSS JOIN holdfast_job WHERE scope = ?1 AND debounce = value ->> 7)
  UPDATE holdfast_job SET input = value ->> 1, meta = value ->> 2, latest = latest, due = min(latest, ${now} + (value ->> 5))
  FROM found WHERE seq IN (SELECT target FROM found) AND seq = target
  RETURNING holdfast_job.id, debounce`

const STATE = "iif(value ->> 5 = 0, 'waiting', 'delayed')"
const INSERT = `
  INSERT OR IGNORE INTO holdfast_job
    (scope, id, input, meta, grp, priority, child, debounce, latest, entries, state, status, created, changed, due, mark)
  SELECT ?1, value ->> 0, value ->> 1, value ->> 2, value ->> 3, value ->> 4, value ->> 6, value ->> 7, ${now} + (value ->> 8),
    value ->> 9 IS NOT NULL, ${STATE}, ${STATE}, ${now}, ${now}, ${now} + (value ->> 5), ?3
  FROM json_each(?2) ORDER BY key`
const FIRST_ENTRIES = `
  INSERT INTO holdfast_job_entry (job, position, name, value)
  SELECT seq, 1, one.value ->> 10, one.value ->> 9 FROM json_each(?2) one CROSS JOIN holdfast_job
  WHERE scope = ?1 AND holdfast_job.id = one.value ->> 0 AND mark = ?3 AND entries = 1`
/** For the jobs that were added, and those whose input was replaced. ?2 has the id, the debounce key and the tags of each. */
const TAGS = `
  ${insertTags} SELECT ${tagRow}
  FROM json_each(?2) one CROSS JOIN holdfast_job CROSS JOIN json_each(one.value, '$[2]') tag
  WHERE seq = iif(one.value ->> 1 IS NULL,
    (SELECT seq FROM holdfast_job job WHERE scope = ?1 AND job.id = one.value ->> 0 AND mark = ?3),
    (SELECT seq FROM holdfast_job WHERE scope = ?1 AND debounce = one.value ->> 1))`

const tupleOf = (job: NewJob): readonly unknown[] => [
  ...[job.id, job.input, job.meta, job.group, job.priority, job.delayMs, Number(job.hasParent)],
  ...[job.debounce?.key, job.debounce?.delayMaxMs, job.entry?.value, job.entry?.key],
]

export function adding(scope: string, jobs: readonly NewJob[], mark: string): Plan<AddResult[]> {
  const ids = [scope, JSON.stringify(jobs.map(({ id }) => id))]
  const all = [scope, JSON.stringify(jobs.map(tupleOf))]
  const when = (isNeeded: boolean, ...statements: SqlStatement[]): SqlStatement[] =>
    isNeeded ? statements : []
  const debounces = jobs.some((job) => job.debounce !== undefined)
  const tagged = jobs.flatMap(({ id, debounce, tags }) =>
    tags === undefined ? [] : [[id, debounce?.key, Object.entries(tags)]],
  )
  return {
    statements: [
      { sql: FORGET, parameters: ids },
      { sql: EXISTING, parameters: ids },
      ...when(
        debounces,
        { sql: CLOSE_DEBOUNCE, parameters: all },
        { sql: DEBOUNCE, parameters: all },
      ),
      { sql: INSERT, parameters: [...all, mark] },
      ...when(
        jobs.some((job) => job.entry !== undefined),
        { sql: FIRST_ENTRIES, parameters: [...all, mark] },
      ),
      ...when(tagged.length > 0, { sql: TAGS, parameters: [scope, JSON.stringify(tagged), mark] }),
    ],
    answer(results) {
      const existing = new Map(results[1]?.rows.map((row) => [row.id, row]))
      const debounced = new Map(
        debounces ? results[3]?.rows.map((row) => [row.debounce, row.id]) : [],
      )
      return jobs.map(({ id, debounce }): AddResult => {
        const replaced = debounce && debounced.get(debounce.key)
        if (replaced !== undefined) return { outcome: 'debounced', id: String(replaced) }
        const row = existing.get(id)
        if (row === undefined) return { outcome: 'added' }
        return { outcome: 'exists', input: String(row.input), meta: String(row.meta) }
      })
    },
  }
}
