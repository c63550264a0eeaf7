/**
 * `JobAdmin` on Postgres: worker announcements, current leases, the retention of ended jobs, and history.
 */
import { deletionDelayMs, type JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import {
  bucketsJson,
  rangeSql,
  rangeValues,
  toHistoryBucket,
} from '../../shared/jobs/history-rows.ts'
import { optionalText } from '../../shared/jobs/job-rows.ts'
import type { PostgresArgument } from '../client.ts'
import type { ScopeOf } from './encoding.ts'
import { nowMs } from './sql.ts'

/** This statement also advances the watermarks of the stored counts, so that an infrequent reader has few jobs to count. */
const ADD_HISTORY =
  'select holdfast_job_add_history($1::text, $2::text), holdfast_job_advance_counts($3::text::text[], 20000)'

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
  insert into holdfast_job_linger (scope, expires) values ($1::text, ${nowMs} + ${2 * deletionDelayMs})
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
