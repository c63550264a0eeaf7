/**
 * Job counts per name and time bucket on Postgres. Every call locks rows in the same order and deletes only unlocked rows, so
 * calls cannot deadlock.
 */
import { tendedMax } from '../../../ports/jobs/job-exchange.ts'
import {
  type BucketWidthMs,
  bucketKeptMs,
  bucketWidthsMs,
} from '../../../ports/jobs/job-history.ts'
import { addCountsSql, bucketColumns, countColumns } from '../../shared/jobs/history-rows.ts'
import { vacuumSettings } from '../queue/tables.ts'
import { nowMs, plannerSettings } from './tables.ts'

const columns = bucketColumns.join(', ')

const deleteOld = (widthMs: BucketWidthMs): string => `
  delete from holdfast_job_history where ctid = any(array(
    select ctid from holdfast_job_history where namespace = p_namespace and width = ${widthMs} and start_ms < v_now - ${bucketKeptMs(widthMs)}
    order by start_ms limit ${tendedMax} for update skip locked));`

export const historyTable: string = `
create table if not exists holdfast_job_history (
  width bigint not null, start_ms bigint not null, ${countColumns.map((column) => `${column} bigint not null`).join(', ')},
  namespace text collate "C" not null, name text collate "C" not null, primary key (namespace, width, start_ms, name)
) with (${vacuumSettings});
create index if not exists holdfast_job_history_name on holdfast_job_history (namespace, name, width, start_ms);
create or replace function holdfast_job_add_history(p_namespace text, p_buckets text) returns void
language plpgsql ${plannerSettings} as $history$
declare
  v_now bigint := ${nowMs};
begin
  insert into holdfast_job_history (namespace, ${columns})
  select p_namespace, ${columns} from json_populate_recordset(null::holdfast_job_history, p_buckets::json) order by width, start_ms, name
  on conflict (namespace, width, start_ms, name) do update set ${addCountsSql((column) => `excluded.${column}`)};${bucketWidthsMs.map(deleteOld).join('')}
end $history$;
`

/** This statement also advances the watermarks of the stored counts, so that an infrequent reader has few jobs to count. */
export const ADD_HISTORY =
  'select holdfast_job_add_history($1::text, $2::text), holdfast_job_advance_counts($3::text::text[], 20000)'
