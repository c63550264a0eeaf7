/**
 * Job counts per name and time bucket. Every call locks rows in the same order and deletes only unlocked rows, so calls cannot
 * deadlock.
 */
import { tendedMax } from '../../../../ports/jobs/job-exchange.ts'
import {
  type BucketWidthMs,
  bucketKeptMs,
  bucketWidthsMs,
} from '../../../../ports/jobs/job-history.ts'
import { addCountsSql, bucketColumns, countColumns } from '../../../shared/jobs/history-rows.ts'
import { type Definition, longText, procedure, varchar } from '../../procedure.ts'
import { jsonRows, nowMs } from '../sql.ts'

const nameText = varchar(200)

const table = `create table if not exists holdfast_job_history (
    namespace ${varchar(100)} not null,
    width bigint not null,
    start_ms bigint not null,
    name ${nameText} not null,
    ${countColumns.map((column) => `${column} bigint not null`).join(', ')},
    primary key (namespace, width, start_ms, name),
    key holdfast_job_history_name (namespace, name, width, start_ms)
  ) engine = InnoDB row_format = dynamic`

const buckets = jsonRows(
  'in_buckets',
  Object.fromEntries(
    bucketColumns.map((column) => [column, column === 'name' ? nameText : 'bigint']),
  ),
)

const whereWidth = (widthMs: BucketWidthMs): string =>
  `where namespace = in_namespace and width = ${widthMs}`

const deleteOld = (widthMs: BucketWidthMs): string => `
  for one in (select start_ms, name from holdfast_job_history force index (primary) ${whereWidth(widthMs)}
      and start_ms < t - ${bucketKeptMs(widthMs)} limit ${tendedMax}) do
    select count(*) into has_lock from holdfast_job_history force index (primary) ${whereWidth(widthMs)}
      and start_ms = one.start_ms and name = one.name for update skip locked;
    if has_lock then delete from holdfast_job_history ${whereWidth(widthMs)} and start_ms = one.start_ms and name = one.name; end if;
  end for;`

const add = procedure({
  name: 'holdfast_job_add_history',
  parameters: `in_namespace ${varchar(100)}, in_buckets ${longText}`,
  loops: [buckets.columns, ...bucketWidthsMs.map(() => `start_ms bigint, name ${nameText}`)],
  locals: `
  declare t bigint default ${nowMs};
  declare has_lock boolean;`,
  body: `
  for one in (select * from ${buckets.table} order by width, start_ms, name) do
    insert into holdfast_job_history (namespace, ${bucketColumns.join(', ')})
      values (in_namespace, ${bucketColumns.map((column) => `one.${column}`).join(', ')})
      on duplicate key update ${addCountsSql((column) => `one.${column}`)};
  end for;${bucketWidthsMs.map(deleteOld).join('')}`,
})

export const historyDefinitions: readonly Definition[] = [table, add]
