/**
 * Stored job counts on SQLite. For each name and status with many jobs, one row holds the number of jobs whose status changed
 * before a watermark. Triggers keep it exact, and write nothing for a job after the watermark.
 */
import { endStatuses } from '../../../core/ports/jobs/stored-job.ts'
import { type Outages, unreported } from '../../shared/connection/outages.ts'
import { unfinishedStatuses } from '../../shared/jobs/counts.ts'
import { nowForReads } from '../due-clock.ts'
import { expiredCounts, type JobTables } from './admin.ts'

/** A watermark advances only past at least this many jobs. Fewer are counted on every read. */
export const storedMin = 1_000
/** The most jobs that are counted under one write lock. */
const stepMax = 10_000
/** How far watermarks stay behind the clock. Most jobs leave a status sooner, and so never touch its count. */
const lagMs = 10_000
const task = 'storing the counts of jobs in SQLite'

const afterWatermark = (scope: string, status: string): string => `
  holdfast_job INDEXED BY holdfast_job_listed WHERE scope = ${scope} AND status = ${status}
    AND changed >= coalesce((SELECT watermark FROM holdfast_job_count WHERE scope = ${scope} AND status = ${status}), 0)`
const statuses = [...unfinishedStatuses, ...endStatuses]
const eachStatus = `json_each('${JSON.stringify(statuses)}') AS one`

// Reads take the clock as ?1 to ?3, and the scope as ?4.
/** Selects the count of each status. `live` is the number of jobs that were not covered by a stored count. */
export const statusesSql: string = `
  SELECT status, sum(stored + live) AS count, sum(live) AS live FROM (
    SELECT one.value AS status, 0 AS stored, (SELECT count(*) FROM ${afterWatermark('?4', 'one.value')}) AS live FROM ${eachStatus}
    UNION ALL SELECT status, jobs, 0 FROM holdfast_job_count WHERE scope = ?4
    UNION ALL SELECT status, -count, 0 FROM (${expiredCounts}) LIMIT -1 OFFSET 0)
  GROUP BY status HAVING sum(stored + live) > 0`
export const nextStepSql: string = `
  SELECT count(*) AS jobs, max(changed) + 1 AS watermark FROM (
    SELECT changed FROM ${afterWatermark('?4', '?5')} AND changed < ${nowForReads} - ${lagMs} ORDER BY changed LIMIT ${stepMax})`
export const advanceSql: string = `
  INSERT INTO holdfast_job_count (scope, status, watermark, jobs)
  SELECT ?1, ?2, ?3, count(*) FROM ${afterWatermark('?1', '?2')} AND changed < ?3
  ON CONFLICT DO UPDATE SET watermark = max(watermark, excluded.watermark), jobs = jobs + excluded.jobs`

type Statements = Pick<JobTables, 'read' | 'write'>

/** Moves the watermarks of a name in short transactions. Workers drain `waiting`, so a row for it would only cost them writes. */
async function advanceWatermarks({ read, write }: Statements, scope: string): Promise<void> {
  for (const status of statuses.filter((candidate) => candidate !== 'waiting')) {
    for (;;) {
      const [step] = await read(nextStepSql, scope, status)
      if (Number(step?.jobs) < storedMin) break
      const statements = [{ sql: advanceSql, parameters: [scope, status, Number(step?.watermark)] }]
      await write({ statements, parse: () => undefined }, [], 'relaxed')
    }
  }
}

/** The returned function works in the background, because a reader must not wait for the write lock. */
export function createCountAdvancer(
  statements: Statements,
  outages: Outages = unreported,
): (scope: string) => void {
  const advancing = new Set<string>()
  return (scope) => {
    if (advancing.has(scope)) return
    advancing.add(scope)
    const done = advanceWatermarks(statements, scope).finally(() => advancing.delete(scope))
    // `outages` is called only at the end, so that a call that is cut off by closing the driver is not reported.
    done.then(
      () => outages(task).recovered(),
      (error: unknown) => outages(task).failed(error),
    )
  }
}
