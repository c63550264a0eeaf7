/**
 * `JobStore.counts` on Postgres.
 */
import type { JobCounts } from '../../../../core/ports/jobs/job-store.ts'
import type { Clock } from '../../../../core/runtime/clock.ts'
import { toJobCounts } from '../../../shared/jobs/job-rows.ts'
import type { Query } from '../admin.ts'
import { nowMs, pausedUntil } from '../sql.ts'

const now = `(select ${nowMs})`
const dueJobsIn = (state: string): string =>
  `holdfast_job where scope || state = $1::text || '${state}' and due <= ${now}`
/**
 * Returns a row for each status, or one row with a null status if there are no jobs. Every row carries the totals.
 *
 * Waiting jobs are counted by status, which reads only an index, whereas a count by state would read every row. Pinned jobs
 * have another status and are added separately. Expired jobs that `keepExpired` retains are subtracted.
 */
const COUNTS = `
  with statuses as (
    select status, sum(count) as count from (
      select * from holdfast_job_count_statuses($1::text) as stored (status text, count bigint)
      union all
      select status, -count(*) from ${dueJobsIn('ended')}
        and exists (select from holdfast_job_linger where scope = $1::text and expires > ${now}) group by status) counted
    group by status having sum(count) > 0),
  load as materialized (
    select count(*) + coalesce((select count from statuses where status = 'waiting'), 0)
        + (select count(*) from holdfast_job where scope || '' = $1::text and state = 'waiting' and status <> 'waiting') as ready,
      ${now} - least(min(due), (select due from ${dueJobsIn('waiting')} order by due limit 1)) as oldest,
      (select count(*) from holdfast_job where scope || state = $1::text || 'running' and due > ${now}) as leased,
      (select paused::int from holdfast_job_name where scope = $1::text) as paused, ${pausedUntil('$1::text')} as paused_until
    from (select due from ${dueJobsIn('delayed')} union all select due from ${dueJobsIn('running')}) overdue)
  select * from load left join statuses on true`
const ADVANCE_WATERMARKS = 'select holdfast_job_advance_counts(array[$1::text], null)'

/** How often a process advances the watermarks of a name whose jobs it counts. */
const advanceEveryMs = 30_000

export function createJobCounter(
  query: Query,
  clock: Clock,
): (scope: string) => Promise<JobCounts> {
  const advancedAtMs = new Map<string, number>()
  return async (scope) => {
    const atMs = clock.monotonicMs()
    if (atMs >= (advancedAtMs.get(scope) ?? Number.NEGATIVE_INFINITY) + advanceEveryMs) {
      advancedAtMs.set(scope, atMs)
      await query(ADVANCE_WATERMARKS, [scope])
    }
    const rows = await query(COUNTS, [scope])
    return toJobCounts(
      rows.filter(({ status }) => status !== null),
      rows[0],
    )
  }
}
