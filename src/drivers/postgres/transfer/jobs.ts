/**
 * The jobs and runs of a Postgres database, for `holdfast move`.
 *
 * A table that has just been filled has no statistics, and a plan for 1,000 rows could then sort all jobs of the name for each page.
 * So every statement finds one row at a time, by its key or by a step in a recursive query.
 */

import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { JobItem } from '../../../core/ports/transfer/job-items.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { jobColumns } from '../../shared/jobs/job-rows.ts'
import {
  jobCollection,
  type PartType,
  pageBytesMax,
  pageItemsMax,
} from '../../shared/jobs/job-transfer.ts'
import { extendPauseSql, nowMs, pausedUntil, toJobScope } from '../jobs/sql.ts'
import type { PostgresTransferContext } from './context.ts'

type Row = Readonly<Record<string, unknown>>

const NAMES = 'select name from holdfast_job_name where namespace = $1::text order by name'
const NAME = `
  select kind, paused, ${pausedUntil('$1::text')} as paused_until, low::text, high::text
  from holdfast_job_name, (select min(seq) as low, max(seq) as high from holdfast_job where scope = $1::text) numbers
  where scope = $1::text`

const hasCapacity = `items < ${pageItemsMax} and bytes < ${pageBytesMax}`

/** The rows `part` of the row `job`. */
const partRows: Readonly<Record<PartType, string>> = {
  entry: 'holdfast_job_entry part where part.job = job.seq and position <= job.entries',
  output: 'holdfast_job_output part where part.job = job.key and position <= job.outputs',
}
const partAt = (type: PartType, position: string): string => `
  select position, value, ${type === 'entry' ? "substr(name, strpos(name, ':') + 1)" : 'null::text'} as name
  from ${partRows[type]} and position = ${position} limit 1`
const counts: Readonly<Record<PartType, string>> = { entry: 'job.entries', output: 'job.outputs' }
/** The planner expects few elements of an array that it cannot see, and so spends no time on JIT compilation. */
const allParts = (type: PartType): string =>
  `unnest(array(select generate_series(1, ${counts[type]}))) as wanted, lateral (${partAt(type, 'wanted')}) part`
const partBytes = (type: PartType): string =>
  `case when ${counts[type]} > 0 then (select coalesce(sum(octet_length(value)), 0) from ${allParts(type)}) else 0 end`
const jobById = (id: string): string =>
  `lateral (select key, id, seq, entries, outputs from holdfast_job where key = $1::text || (${id}) limit 1) job`

/**
 * One page of jobs. $1 is the scope, and $2 to $4 the cursor before the page. `page` steps from job to job and sums
 * their items and bytes until a limit is reached; its first row is only the cursor. The outer query then reads each
 * job.
 */
const JOBS = `
  with recursive page (at_status, at_changed, at_id, items, bytes) as (
    select $2::text collate "C", $3::bigint, $4::text collate "C", 0::bigint, 0::bigint
    union all
    select status, changed, id, items + 1 + entries + coalesce(outputs, 0), bytes + size + ${partBytes('entry')} + ${partBytes('output')}
    from page, lateral (
      select key, seq, status, changed, id, entries, outputs,
        octet_length(input) + octet_length(meta) + coalesce(octet_length(progress), 0) + coalesce(octet_length(result), 0) as size
      from holdfast_job where scope = $1::text and (status, changed, id) > (at_status, at_changed, at_id)
      order by status, changed, id limit 1) job
    where ${hasCapacity})
  select job.*, items, bytes from page, lateral (
    select ${jobColumns}, tags, receipt, seq, pinned, child, retain, debounce, latest, coalesce(outputs, 0) as outputs,
      state = 'ended' and due <= (select ${nowMs}) as expired,
      case when unique_key is not null and id = (select u.id from holdfast_job_unique u where u.key = $1::text || unique_key)
        then unique_key end as unique_key
    from holdfast_job where key = $1::text || at_id limit 1) job
  where items > 0 order by items`

const partsSql = (type: PartType): string => `
  select job.id, part.* from unnest((select $2::text::text[])) as given, ${jobById('given')}, ${allParts(type)} order by position`

/** One page of the entries or output values of job $2, after position $3. */
const partsAfterSql = (type: PartType): string => `
  with recursive page (position, value, name, items, bytes) as (
    select $3::int, null::text, null::text collate "C", 0, 0
    union all
    select part.*, items + 1, bytes + octet_length(part.value)
    from page, ${jobById('$2::text')}, lateral (${partAt(type, 'page.position + 1')}) part where ${hasCapacity})
  select $2::text as id, position, value, name from page where items > 0 order by position`

/**
 * Expired jobs count as absent, but could hold the id of a job that is moved. Moved jobs get negative numbers, which come before
 * those of later jobs. A range of the sequence would need `setval`, which races with other namespaces and needs a further privilege.
 */
const WRITE_NAME = `
  with expired as (delete from holdfast_job where scope || state = $1::text || 'ended' and due <= (select ${nowMs}) returning seq),
  journals as (delete from holdfast_job_entry where job = any(array(select seq from expired))),
  named as (
    insert into holdfast_job_name (scope, namespace, name, kind, paused) values ($1::text, $2::text, $3::text, $4::text, $5::boolean)
    on conflict (scope) do update set kind = excluded.kind, paused = excluded.paused)
  insert into holdfast_job_reserved as reserved (id, lowest) values (1, -1 - $6::bigint)
  on conflict (id) do update set lowest = reserved.lowest + excluded.lowest returning lowest::text`

const typedColumns = `seq bigint, id text, state text, status text, pinned boolean, grp text, priority int, attempt int, lease text,
  receipt text, entries int, child boolean, retain bigint, debounce text, latest bigint, created bigint, started bigint,
  changed bigint, due bigint, meta text, progress text, result text, input text, tags text, unique_key text`
const columnNames = typedColumns.replace(/(\w+) \w+/g, '$1')
/** A trigger indexes the tags. */
const WRITE_JOBS = `
  with added as (
    insert into holdfast_job (key, scope, ${columnNames})
    select $1::text || id, $1::text, ${columnNames} from json_to_recordset($2::text::json) as given (${typedColumns})
    on conflict (key) do nothing returning id, unique_key)
  insert into holdfast_job_unique (key, id) select $1::text || unique_key, id from added where unique_key is not null
  on conflict (key) do update set id = excluded.id`
const PART_RECORDSET = `json_to_recordset($2::text::json) as given (id text, position int, name text, value text), ${jobById('given.id')}`
const WRITE_ENTRIES = `
  insert into holdfast_job_entry (job, position, name, value) select seq, position, seq || ':' || name, value from ${PART_RECORDSET}
  on conflict (job, position) do nothing`
const WRITE_OUTPUT = `
  with added as (
    insert into holdfast_job_output (job, position, value) select key, position, value from ${PART_RECORDSET}
    on conflict (job, position) do update set value = excluded.value returning job, position),
  counted as (select jsonb_object_agg(job, last) as lasts, array_agg(job) as keys from (select job, max(position) as last from added group by job) one)
  update holdfast_job set outputs = greatest(outputs, ((select lasts from counted) ->> key)::int)
  where key = any((select keys from counted)::text[])`

export function postgresJobCollection(context: PostgresTransferContext): Collection<JobItem> {
  const { connection, database, namespace } = context
  const scope = (name: string): string => toJobScope(namespace, name)

  return jobCollection({
    async names() {
      if (!(await hasTable(database, 'holdfast_job_name'))) return []
      return (await connection.query<Row>(NAMES, [namespace])).map(({ name }) => String(name))
    },
    readName: async (name) => (await connection.query<Row>(NAME, [scope(name)]))[0],
    readJobs: (name, after) => connection.query(JOBS, [scope(name), ...after]),
    readParts: (name, type, ids) => connection.query(partsSql(type), [scope(name), ids]),
    readPartsAfter: (name, type, id, after) =>
      connection.query(partsAfterSql(type), [scope(name), id, after]),
    async writeName(name, { kind, isPaused, local }) {
      if (local.pausedUntilMs)
        await connection.query(extendPauseSql('$2::bigint'), [scope(name), local.pausedUntilMs])
      const values = [scope(name), namespace, name, kind, isPaused, local.sequenceMax]
      return Number((await connection.query<Row>(WRITE_NAME, values))[0]?.lowest)
    },
    async writeRows(name, { jobs, entries, outputs }) {
      for (const [text, rows] of [
        [WRITE_JOBS, jobs],
        [WRITE_ENTRIES, entries],
        [WRITE_OUTPUT, outputs],
      ] as const) {
        if (rows.length > 0) await connection.query(text, [scope(name), JSON.stringify(rows)])
      }
    },
  })
}
