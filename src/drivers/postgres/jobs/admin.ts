/**
 * `JobAdmin` on Postgres: worker announcements, current leases, the retention of ended jobs, and history.
 */
import { type JobAdmin, lingerMs } from '../../../ports/jobs/job-admin.ts'
import { tendedMax } from '../../../ports/jobs/job-exchange.ts'
import {
  bucketsJson,
  rangeSql,
  rangeValues,
  toHistoryBucket,
} from '../../shared/jobs/history-rows.ts'
import { optionalText } from '../../shared/jobs/job-rows.ts'
import type { PostgresArgument } from '../client.ts'
import { vacuumSettings } from '../queue/tables.ts'
import type { ScopeOf } from './encoding.ts'
import { ADD_HISTORY, historyTable } from './history.ts'
import { defineReadFunction, isRetained } from './read-functions.ts'
import { nowMs, plannerSettings } from './tables.ts'

const leasesMax = 10_000
const jobsWithStatus = 'holdfast_job where scope = p_scope and status = p_status'

/** Trimming only marks jobs as expired. Maintenance deletes them later, within its limits for one call. */
const trimFunction = `
create or replace function holdfast_job_trim(p_scope text, p_status text, p_keep bigint) returns boolean
language plpgsql ${plannerSettings} set enable_sort = off as $trim$
declare
  v_now bigint := ${nowMs};
  v_count int;
  newest record;
begin
  select changed, id into newest from ${jobsWithStatus} and ${isRetained} order by changed desc, id desc offset p_keep limit 1;
  if not found then return false; end if;
  update holdfast_job set due = v_now where key = any(array(
    select key from ${jobsWithStatus} and (changed, id) <= (newest.changed, newest.id) and state = 'ended' and due > v_now
    order by changed, id limit ${tendedMax} for no key update skip locked));
  get diagnostics v_count = row_count;
  return v_count = ${tendedMax};
end $trim$;
`

const leasesFunction = defineReadFunction(
  'holdfast_job_leases(p_scope text, p_progress boolean)',
  `return query select id, lease, attempt, case when p_progress then progress end from holdfast_job
    where scope || state = p_scope || 'running' and due > v_now limit ${leasesMax};`,
)

export const adminTables: string = `
create table if not exists holdfast_job_announcement (
  stored bigint not null, expires bigint not null, namespace text not null, id text collate "C" not null, value text not null,
  primary key (namespace, id)
) with (${vacuumSettings});
-- expires: until when maintenance deletes the expired jobs of this scope late
create table if not exists holdfast_job_linger (scope text collate "C" primary key, expires bigint not null);
-- lowest: the lowest seq that holdfast move has reserved
create table if not exists holdfast_job_reserved (id int primary key, lowest bigint not null);
${historyTable}${trimFunction}${leasesFunction}`

const now = `(select ${nowMs})`
const ANNOUNCE = `
  with expired as (
    delete from holdfast_job_announcement where namespace = $1::text and id = any(array(
      select id from holdfast_job_announcement where namespace = $1::text and id <> $2::text and expires <= ${now}
      for update skip locked)))
  insert into holdfast_job_announcement (namespace, id, value, stored, expires)
  values ($1::text, $2::text, $3::text, ${now}, ${now} + $4::bigint)
  on conflict (namespace, id) do update set value = excluded.value, stored = excluded.stored, expires = excluded.expires`
const WITHDRAW =
  'delete from holdfast_job_announcement where namespace = $1::text and id = $2::text'
const ANNOUNCEMENTS = `
  select value, greatest(0, ${now} - stored) as age from holdfast_job_announcement where namespace = $1::text and expires > ${now}`
const LEASES =
  'select * from holdfast_job_leases($1::text, $2::boolean) as job (id text, lease text, attempt int, progress text)'
const TRIM = 'select holdfast_job_trim($1::text, $2::text, $3::bigint) as has_more'
const KEEP_EXPIRED = `
  insert into holdfast_job_linger (scope, expires) values ($1::text, ${nowMs} + ${2 * lingerMs})
  on conflict (scope) do update set expires = excluded.expires`

export type Query = (
  text: string,
  values: readonly PostgresArgument[],
) => Promise<readonly Readonly<Record<string, unknown>>[]>

export function postgresJobAdmin(namespace: string, scopeOf: ScopeOf, query: Query): JobAdmin {
  return {
    async announce(id, value, ttlMs) {
      if (ttlMs === 0) await query(WITHDRAW, [namespace, id])
      else await query(ANNOUNCE, [namespace, id, value, ttlMs])
    },
    async announcements() {
      const rows = await query(ANNOUNCEMENTS, [namespace])
      return rows.map(({ value, age }) => ({ value: String(value), ageMs: Number(age) }))
    },
    async leases(name, withProgress) {
      const rows = await query(LEASES, [scopeOf(name), withProgress])
      return rows.map(({ id, lease, attempt, progress }) => ({
        id: String(id),
        lease: String(lease),
        attempt: Number(attempt),
        progress: optionalText(progress),
      }))
    },
    async trim(name, status, keep) {
      const [row] = await query(TRIM, [scopeOf(name), status, keep])
      return row?.has_more === true
    },
    async keepExpired(name) {
      await query(KEEP_EXPIRED, [scopeOf(name)])
    },
    async addHistory(buckets) {
      const scopes = [...new Set(buckets.map(({ name }) => name))].map(scopeOf)
      await query(ADD_HISTORY, [namespace, bucketsJson(buckets), scopes])
    },
    async history(range) {
      const sql = rangeSql(range, (index) => `$${index}`)
      return (await query(sql, rangeValues(namespace, range))).map(toHistoryBucket)
    },
  }
}
