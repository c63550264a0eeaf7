/**
 * The jobs and runs of a SQLite file, for `holdfast move`. Reads step from row to row in a recursive query, so that they stop at
 * the limit in bytes without reading further values.
 */

import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { JobItem } from '../../../core/ports/transfer/job-items.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import type { SqlRow, SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import {
  jobCollection,
  type PartType,
  pageBytesMax,
  pageItemsMax,
} from '../../shared/jobs/job-transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import { advanceCounter, clockParameters, createDueClock, now, nowForReads } from '../due-clock.ts'
import { extendPauseSql, pausedUntil } from '../jobs/pause.ts'
import { insertTags, taggedJobColumns } from '../jobs/tags.ts'
import type { SqliteTransferContext } from './context.ts'

const NAMES = 'SELECT name FROM holdfast_job_name WHERE namespace = ?1 ORDER BY name'
const NAME = `
  SELECT kind, paused, ${pausedUntil('?1', '0')} AS paused_until, low, high
  FROM holdfast_job_name, (SELECT min(seq) AS low, max(seq) AS high FROM holdfast_job WHERE scope = ?1)
  WHERE scope = ?1`

const bytesOf = (...columns: string[]): string =>
  columns.map((column) => `coalesce(length(CAST(${column} AS BLOB)), 0)`).join(' + ')
const hasCapacity = `items < ${pageItemsMax} AND bytes < ${pageBytesMax}`

const partTables: Readonly<Record<PartType, string>> = {
  entry: 'holdfast_job_entry',
  output: 'holdfast_job_output',
}
/** Finds the rows `part` of the row `job`. */
const belongsToJob: Readonly<Record<PartType, string>> = {
  entry: 'part.job = job.seq',
  output: 'part.scope = job.scope AND part.job = job.id',
}
const partRows = (type: PartType): string => `${partTables[type]} part WHERE ${belongsToJob[type]}`
const partBytes = (type: PartType): string =>
  `(SELECT total(${bytesOf('value')}) FROM ${partRows(type)})`
const OUTPUTS = `(SELECT coalesce(max(position), 0) FROM ${partRows('output')})`

/** ?1 to ?3 are the clock, ?4 the scope, and ?5 to ?7 the cursor before the page. */
export const jobsSql: string = `
  WITH RECURSIVE page (at_seq, at_status, at_changed, at_id, outputs, items, bytes) AS (
    SELECT NULL, ?5, ?6, ?7, 0, 0, 0
    UNION ALL
    SELECT seq, status, changed, id, ${OUTPUTS}, items + 1 + entries + ${OUTPUTS},
      bytes + ${bytesOf('input', 'meta', 'progress', 'result')} + ${partBytes('entry')} + ${partBytes('output')}
    FROM page CROSS JOIN holdfast_job job WHERE ${hasCapacity} AND seq = (
      SELECT seq FROM holdfast_job INDEXED BY holdfast_job_listed
      WHERE scope = ?4 AND (status, changed, id) > (+at_status, +at_changed, +at_id) ORDER BY status, changed, id LIMIT 1))
  SELECT ${taggedJobColumns}, seq, pinned, child, retain, debounce, latest, outputs, items, bytes,
    state = 'ended' AND due <= ${nowForReads} AS expired,
    (SELECT name FROM holdfast_job_unique WHERE scope = ?4 AND job = holdfast_job.id) AS unique_key
  FROM page CROSS JOIN holdfast_job ON seq = at_seq`

const partColumns = (type: PartType): string =>
  `job.id, position, ${type === 'entry' ? 'name, ' : ''}part.value`

export const partsSql = (type: PartType): string => `
  SELECT ${partColumns(type)} FROM json_each(?2) one CROSS JOIN holdfast_job job CROSS JOIN ${partRows(type)}
    AND job.scope = ?1 AND job.id = one.value ORDER BY position`

export const partsAfterSql = (type: PartType): string => `
  WITH RECURSIVE page (at, items, bytes) AS (
    SELECT ?3, 0, 0
    UNION ALL
    SELECT position, items + 1, bytes + ${bytesOf('value')} FROM page CROSS JOIN holdfast_job job CROSS JOIN ${partRows(type)}
      AND job.scope = ?1 AND job.id = ?2 AND position = at + 1 AND ${hasCapacity})
  SELECT ${partColumns(type)} FROM holdfast_job job CROSS JOIN ${partRows(type)}
    AND job.scope = ?1 AND job.id = ?2 AND position > ?3 AND position <= (SELECT max(at) FROM page) ORDER BY position`

const WRITE_NAME = `
  INSERT INTO holdfast_job_name (scope, namespace, name, kind, paused) VALUES (?1, ?2, ?3, ?4, ?5)
  ON CONFLICT DO UPDATE SET kind = excluded.kind, paused = excluded.paused`
/** Expired jobs count as absent, but could hold the id of a job that is moved. */
const DELETE_EXPIRED = `DELETE FROM holdfast_job WHERE scope = ?1 AND state = 'ended' AND due <= ${now}`
/**
 * A new job gets the highest `seq` plus one, even in another namespace that is running meanwhile. A placeholder row without a
 * name therefore stays above the reserved numbers.
 */
const RESERVE = `
  INSERT OR REPLACE INTO holdfast_job (seq, scope, id, state, status, grp, priority, entries, child, created, changed, due, meta, input)
  SELECT coalesce(max(seq), 0) + ?1 + 1, '', 'reserved', 'ended', 'completed', '', 0, 0, 0, 0, 0, 0, '{}', '' FROM holdfast_job
  RETURNING seq`

const columnNames = `seq, id, state, status, pinned, grp, priority, attempt, lease, receipt, entries, child, retain, debounce, latest,
  created, started, changed, due, meta, progress, result, input`
/** Without the subquery, SQLite would render each row's JSON anew for every column. */
const ROWS = '(SELECT value FROM json_each(?2) LIMIT -1 OFFSET 0)'
const WRITE_JOBS = `
  INSERT INTO holdfast_job (scope, ${columnNames}) SELECT ?1, ${columnNames.replace(/\w+/g, "value ->> '$&'")} FROM ${ROWS} WHERE true
  ON CONFLICT (scope, id) DO NOTHING`
const ROWS_WITH_JOBS = `${ROWS} one CROSS JOIN holdfast_job job ON job.scope = ?1 AND job.id = one.value ->> 'id'`
const WRITE_TAGS = `
  ${insertTags} SELECT ?1, job.id, status, changed, tag.key, tag.value ->> 0, tag.value ->> 1
  FROM ${ROWS_WITH_JOBS} CROSS JOIN json_each(one.value, '$.tags') tag WHERE true ON CONFLICT DO NOTHING`
const WRITE_KEYS = `
  INSERT OR REPLACE INTO holdfast_job_unique (scope, job, name) SELECT ?1, job.id, one.value ->> 'key' FROM ${ROWS_WITH_JOBS}`
const WRITE_ENTRIES = `
  INSERT INTO holdfast_job_entry (job, position, name, value)
  SELECT seq, one.value ->> 'position', one.value ->> 'name', one.value ->> 'value' FROM ${ROWS_WITH_JOBS} WHERE true
  ON CONFLICT (job, position) DO NOTHING`
const WRITE_OUTPUT = `
  INSERT INTO holdfast_job_output (scope, job, position, value)
  SELECT ?1, job.id, one.value ->> 'position', one.value ->> 'value' FROM ${ROWS_WITH_JOBS} WHERE true ON CONFLICT DO NOTHING`

export function sqliteJobCollection(context: SqliteTransferContext): Collection<JobItem> {
  const { file, database, runtime, namespace } = context
  const readClock = createDueClock(runtime.clock)
  const scope = (name: string): string => scopeOf(namespace, name)

  async function read(sql: string, ...parameters: SqlValue[]): Promise<readonly SqlRow[]> {
    return (
      (await file.run({ statements: [{ sql, parameters }], mode: 'read' })).results[0]?.rows ?? []
    )
  }

  return jobCollection({
    async names() {
      if (!(await hasTable(database, 'holdfast_job_name'))) return []
      return (await read(NAMES, namespace)).map(({ name }) => String(name))
    },
    readName: async (name) => (await read(NAME, scope(name)))[0],
    readJobs: (name, after) =>
      read(jobsSql, ...clockParameters(readClock()), scope(name), ...after),
    readParts: (name, type, ids) => read(partsSql(type), scope(name), JSON.stringify(ids)),
    readPartsAfter: (name, type, id, after) => read(partsAfterSql(type), scope(name), id, after),
    async writeName(name, { kind, isPaused, local }) {
      const count = local.sequenceMax + 1
      const { results } = await file.run({
        statements: [
          advanceCounter(readClock()),
          { sql: WRITE_NAME, parameters: [scope(name), namespace, name, kind, Number(isPaused)] },
          ...(local.pausedUntilMs
            ? [{ sql: extendPauseSql('?2'), parameters: [scope(name), local.pausedUntilMs] }]
            : []),
          { sql: DELETE_EXPIRED, parameters: [scope(name)] },
          { sql: RESERVE, parameters: [count] },
        ],
      })
      return Number(results.at(-1)?.rows[0]?.seq) - count
    },
    async writeRows(name, { jobs, entries, outputs }) {
      const forRows = (sql: string, rows: readonly unknown[]): SqlStatement[] =>
        rows.length === 0 ? [] : [{ sql, parameters: [scope(name), JSON.stringify(rows)] }]
      const tagged = jobs.flatMap(({ id, tags }) =>
        tags === undefined ? [] : [{ id, tags: Object.entries(JSON.parse(String(tags))) }],
      )
      const keyed = jobs.flatMap(({ id, unique_key: key }) =>
        key === undefined ? [] : [{ id, key }],
      )
      await file.run({
        statements: [
          ...forRows(WRITE_JOBS, jobs),
          ...forRows(WRITE_TAGS, tagged),
          ...forRows(WRITE_KEYS, keyed),
          ...forRows(WRITE_ENTRIES, entries),
          ...forRows(WRITE_OUTPUT, outputs),
        ],
      })
    },
  })
}
