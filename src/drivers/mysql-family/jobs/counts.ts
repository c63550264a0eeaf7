/**
 * Counts the jobs of a name by status. For a name with many ended jobs, readers store how many ended before a watermark.
 *
 * The current number of those jobs is the stored one, minus the removals logged at or after the watermark. Each stored row is
 * computed from one snapshot, so readers need no lock. The log expires and misses deletions by hand, so all jobs are
 * recounted periodically.
 */
import { endStatuses, hasEnded, type StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import { unfinishedStatuses, watermarkLagMs } from '../../shared/jobs/counts.ts'
import type { MysqlStatements } from '../client.ts'
import { errnoOf } from '../server/errors.ts'
import type { Rows } from '../server/mysql2.ts'
import { nowMs } from './sql.ts'

/** A stored count is used for at most this long after all jobs were counted. */
const recountMaxMs = 600_000
/** Must agree with `../routines/jobs.sql`. */
const removalKeptMs: number = 2 * recountMaxMs

const sqlList = (statuses: readonly string[]): string =>
  statuses.map((status) => `'${status}'`).join(', ')

type Row = Rows[number]

/** A count is stored only for at least this many ended jobs. Fewer are counted on every read. */
const storedMin = 10_000
/** The time between recounts grows with the number of jobs, so that the cost per second stays constant. */
const recountMsPerJob = 1
const advanceEveryMs = 10_000
/** The server is read-only, or the account may not write. */
const readOnlyCodes: readonly unknown[] = [1142, 1290, 1370, 1792, 1836]

const storedStatement = `select ${nowMs} as now_ms, version, recount_at, watermark, ${endStatuses.join(', ')}
  from (select 1) as one left join holdfast_job_count on scope = ?`

export const invalidateCountStatement = `insert into holdfast_job_count (scope, version) values (?, 1)
  on duplicate key update version = version + 1, recount_at = 0`

const byStatus = 'holdfast_job force index (holdfast_job_listed) where scope = :scope'
const bigint = (name: string): string => `cast(:${name} as signed)`
const from = bigint('from')
const to = bigint('to')
const removedBefore = (watermark: string): string =>
  `sum(if(changed < ${watermark} and expires >= ${watermark} + ${removalKeptMs}, jobs, 0))`

/**
 * `jobs` is what to add to the stored count for the total, and `older` for the count at the watermark `to`. The index of statuses
 * does not say which jobs have expired, so those that `keepExpired` has kept are subtracted.
 */
const statusesTemplate = `select status, sum(jobs) as jobs, sum(older) as older from (
    select status, count(*) as jobs, sum(changed < ${to}) as older from ${byStatus}
      and status in (${sqlList(endStatuses)}) and changed >= ${from} group by status
    union all
    select status, count(*), 0 from ${byStatus} and status in (${sqlList(unfinishedStatuses)}) group by status
    union all
    select status, -${removedBefore(from)}, ${removedBefore(to)} - ${removedBefore(from)}
      from holdfast_job_removal force index (holdfast_job_removal_expires)
      where scope = :scope and expires >= ${from} + ${removalKeptMs} group by status
    union all
    select status, -count(*), 0 from holdfast_job force index (holdfast_job_due) where scope = :scope and state = 'ended' and due <= ${nowMs}
      and (select lingers_until from holdfast_job_name where scope = :scope) > ${nowMs} group by status
  ) as parts group by status`
const placeholder = /:(scope|from|to)\b/g
const statusesStatement = statusesTemplate.replace(placeholder, '?')
const parameterNames = [...statusesTemplate.matchAll(placeholder)].map(
  ([, name]) => name as 'scope' | 'from' | 'to',
)

/** @returns a row with `status` and `count` for each status that has jobs. */
export async function countStatuses(statements: MysqlStatements, scope: string): Promise<Rows> {
  const [stored] = (await statements.query<Row>(storedStatement, [scope])) as [Row]
  const now = Number(stored.now_ms)
  const latest = Math.floor((now - watermarkLagMs) / 1_000) * 1_000
  // A later watermark means that the clock was set back.
  const isValid = Number(stored.recount_at) > now && Number(stored.watermark) <= latest
  const watermark = isValid ? Number(stored.watermark) : 0
  const values = { scope, from: String(watermark), to: String(latest) }
  const rows = await statements.query<Row>(
    statusesStatement,
    parameterNames.map((name) => values[name]),
  )
  const sumOf = (status: StoredStatus, column: 'jobs' | 'older'): number =>
    (isValid && hasEnded(status) ? Number(stored[status]) : 0) +
    Number(rows.find((row) => row.status === status)?.[column] ?? 0)

  const older = endStatuses.map((status) => sumOf(status, 'older'))
  const total = older.reduce((sum, count) => sum + count)
  if (isValid ? latest >= watermark + advanceEveryMs : total >= storedMin) {
    const recountInMs = Math.min(recountMaxMs, total * recountMsPerJob)
    const recountAt = isValid ? Number(stored.recount_at) : now + recountInMs
    const row = [Number(stored.version), recountAt, latest, ...older].map(String)
    await statements.call('holdfast_job_store_count', [scope, ...row]).catch((error: unknown) => {
      if (!readOnlyCodes.includes(errnoOf(error))) throw error
    })
  }
  return [...unfinishedStatuses, ...endStatuses]
    .map((status) => ({ status, count: sumOf(status, 'jobs') }))
    .filter(({ count }) => count > 0)
}
