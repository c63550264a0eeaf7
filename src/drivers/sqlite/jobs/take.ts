/**
 * The statements with which a worker finds and leases jobs. Groups are found by a skip scan over the index of waiting jobs, so
 * there is no table of groups, and the cost does not grow with the backlog.
 *
 * A take is one `UPDATE` (`leaseSql`), whose parts run in this order. `shares` says how many jobs each group may give.
 * `offered` has the first jobs of each of these groups, where `turn` is a job's rank in its group. `picked` takes them
 * round-robin, turn by turn, and `ahead` is the size of the inputs before each.
 *
 * A take without limits divides its slots evenly. For a take with limits, the worker first reads the counts
 * (`planGroupCounts`) and computes the shares itself. These apply only if the name's `gate`, a version number, has not
 * changed since.
 *
 * In every statement ?1 is the scope.
 */

import {
  type ExchangeResult,
  maintenanceBatchMax,
  reportWithinMs,
  type Survey,
  type SurveyResult,
  type Take,
  takeLengthMax,
} from '../../../core/ports/jobs/job-exchange.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import type { SqlResult, SqlStatement } from '../../../core/runtime/sql.ts'
import { optionalText, toStoredJob } from '../../shared/jobs/job-rows.ts'
import { now } from '../due-clock.ts'
import { deleteExpired, nextDeletion } from './admin.ts'
import { inBatch } from './batch.ts'
import { hasNoTimedPause } from './pause.ts'
import type { Plan } from './plan.ts'
import { taggedJobColumns } from './tags.ts'

const dueIn = (state: string): string =>
  inBatch(`holdfast_job WHERE scope = ?1 AND state = '${state}' AND due <= ${now} ORDER BY due`)
/** Makes due jobs ready. The receipt keeps an expired lease, from which the next worker learns of the crash. */
const promote = (state: string): string => `
  UPDATE holdfast_job SET state = 'waiting', receipt = coalesce(lease, receipt), lease = NULL, debounce = NULL,
    status = iif(pinned, status, 'waiting'), changed = iif(pinned, changed, ${now})
  WHERE ${dueIn(state)}`
const firstDueSql = (state: string): string =>
  `SELECT min(due) AS due FROM holdfast_job WHERE scope = ?1 AND state = '${state}'`
const FIRST_DUES = ['delayed', 'running', 'reporting'].map(firstDueSql).join(' UNION ALL ')

/** The first statement returns the ended children to report again, and the last one the next due time. */
const MAINTENANCE = [
  `UPDATE holdfast_job SET due = ${now} + ${reportWithinMs} WHERE ${dueIn('reporting')} RETURNING ${taggedJobColumns}`,
  promote('delayed'),
  promote('running'),
  deleteExpired,
  `DELETE FROM holdfast_job_rate WHERE scope = ?1 AND grp IN (
    SELECT grp FROM holdfast_job_rate WHERE scope = ?1 AND expires <= ${now} LIMIT ${maintenanceBatchMax})`,
  `SELECT min(due) AS due, ${now} AS now,
    EXISTS (SELECT 1 FROM holdfast_job WHERE scope = ?1 AND state = 'delayed' AND due <= ${now}) AS more FROM (${FIRST_DUES} UNION ALL ${nextDeletion})`,
]

export function planMaintenance(
  scope: string,
): Plan<Pick<ExchangeResult, 'unreported' | 'nextInMs' | 'hasMoreDue'>> {
  return {
    statements: MAINTENANCE.map((sql) => ({ sql, parameters: [scope] })),
    parse(results) {
      const next = results.at(-1)?.rows[0]
      const dueMs = Number(next?.due ?? neverMs)
      return {
        unreported: results[0]?.rows.map(toStoredJob) ?? [],
        nextInMs: dueMs >= neverMs ? undefined : Math.max(0, dueMs - Number(next?.now)),
        hasMoreDue: Number(next?.more) === 1,
      }
    },
  }
}

const WAITING = "holdfast_job INDEXED BY holdfast_job_ready WHERE scope = ?1 AND state = 'waiting'"
/** The first ?3 groups after ?2, wrapping around at the end. */
const GROUPS = `
  later (grp, place) AS (
    SELECT (SELECT min(grp) FROM ${WAITING} AND grp > ?2), 1
    UNION ALL SELECT (SELECT min(grp) FROM ${WAITING} AND grp > later.grp), place + 1
    FROM later WHERE grp IS NOT NULL AND place < ?3),
  earlier (grp, place) AS (
    SELECT (SELECT min(grp) FROM ${WAITING} AND grp <= ?2), (SELECT count(grp) + 1 FROM later)
    UNION ALL SELECT (SELECT min(grp) FROM ${WAITING} AND grp > earlier.grp AND grp <= ?2), place + 1
    FROM earlier WHERE grp IS NOT NULL AND place < ?3),
  found AS MATERIALIZED (
    SELECT * FROM (SELECT * FROM later UNION ALL SELECT * FROM earlier) WHERE grp IS NOT NULL AND place <= ?3)`

/**
 * Leases up to ?3 of the jobs that `shares` select. ?4 is the lease, ?5 its duration, ?6 whether it pins the status, and ?7
 * `countedAttemptsMax`. `mark` receives the job's position, 1 if its attempt was not counted, and its old `due`, which
 * `RETURNING` cannot see. Without the `IN`, SQLite scans the whole table for the join.
 */
const leaseSql = (shares: string, condition: string): string => `
  WITH RECURSIVE ${shares},
  offered AS MATERIALIZED (
    SELECT job.seq, shares.place, shares.count, length(CAST(job.input AS BLOB)) AS size,
      row_number() OVER (PARTITION BY shares.place ORDER BY job.priority DESC, job.seq) AS turn
    FROM shares CROSS JOIN holdfast_job job WHERE job.seq IN (
      SELECT seq FROM ${WAITING} AND grp = shares.grp ORDER BY priority DESC, seq LIMIT (SELECT coalesce(max(count), 0) FROM shares))),
  picked AS MATERIALIZED (
    SELECT seq AS picked, turn * 1000 + place AS place, sum(size) OVER (ORDER BY turn, place) - size AS ahead
    FROM offered WHERE turn <= count ORDER BY turn, offered.place LIMIT ?3 + 0)
  UPDATE holdfast_job SET state = 'running', lease = ?4, due = ${now} + ?5,
    attempt = attempt + (attempt < ?7), mark = json_array(place, attempt >= ?7, due),
    started = coalesce(started, ${now}), status = iif(pinned, status, 'running'), changed = iif(pinned, changed, ${now}),
    pinned = pinned OR ?6
  FROM picked WHERE seq IN (SELECT picked FROM picked) AND seq = picked AND ahead < ${takeLengthMax} AND ${condition}
  RETURNING ${taggedJobColumns}, mark`

const LEASE_ROUND_ROBIN = leaseSql(
  `${GROUPS}, shares AS MATERIALIZED (SELECT grp, place, (SELECT (CAST(?3 AS INTEGER) - one.place + count(*)) / count(*) FROM found) AS count FROM found one)`,
  `NOT EXISTS (SELECT 1 FROM holdfast_job_name WHERE scope = ?1 AND paused) AND ${hasNoTimedPause}`,
)

/**
 * A compare-and-set on `gate` (?2). It stores the lease (?4) as the name's mark, which admits the next two statements.
 */
const ADVANCE_LIMITER = `
  UPDATE holdfast_job_name SET gate = gate + 1, rate = ?3, mark = ?4 WHERE scope = ?1 AND gate = ?2 AND NOT paused AND ${hasNoTimedPause}`
const wasAdmitted = (mark: string): string =>
  `EXISTS (SELECT 1 FROM holdfast_job_name WHERE scope = ?1 AND mark = ${mark})`
const LEASE_SHARES = leaseSql(
  'shares AS MATERIALIZED (SELECT value ->> 0 AS grp, key + 1 AS place, value ->> 1 AS count FROM json_each(?2))',
  wasAdmitted('?4'),
)
const STORE_RATES = `
  INSERT OR REPLACE INTO holdfast_job_rate (scope, grp, rate, expires)
  SELECT ?1, value ->> 0, value ->> 2, ${now} + ?3 FROM json_each(?2) WHERE value ->> 2 IS NOT NULL AND ${wasAdmitted('?4')}`

type TakeResult = Pick<ExchangeResult, 'taken' | 'isTruncated'>

function parseTakeResult(results: readonly SqlResult[]): TakeResult {
  const taken = (results.at(-1)?.rows ?? [])
    .map((row) => {
      const [position, uncounted, ready]: [number, number, number] = JSON.parse(String(row.mark))
      return {
        place: position,
        job: toStoredJob({ ...row, attempt: Number(row.attempt) + uncounted, ready }),
      }
    })
    .sort((a, b) => a.place - b.place)
    .map(({ job }) => job)
  // A UTF-16 code unit takes up to three bytes in UTF-8.
  const bytesMax = 3 * taken.reduce((sum, { input }) => sum + input.length, 0)
  return { taken, isTruncated: bytesMax >= takeLengthMax }
}

export function planTake(scope: string, take: Take): Plan<TakeResult> {
  const leaseValues = [
    take.lease,
    take.ttlMs,
    Number(take.pins),
    take.countedAttemptsMax ?? neverMs,
  ]
  const parse = parseTakeResult
  if (!('shares' in take)) {
    const parameters = [scope, take.after, take.limit, ...leaseValues]
    return { statements: [{ sql: LEASE_ROUND_ROBIN, parameters }], parse }
  }
  const shares = JSON.stringify(take.shares.map(({ group, count, rate }) => [group, count, rate]))
  const statements: SqlStatement[] = [
    { sql: ADVANCE_LIMITER, parameters: [scope, take.gate, take.rate ?? null, take.lease] },
    { sql: STORE_RATES, parameters: [scope, shares, take.rateMs, take.lease] },
    { sql: LEASE_SHARES, parameters: [scope, shares, 1_000, ...leaseValues] },
  ]
  return { statements, parse }
}

const RUNNING = "holdfast_job INDEXED BY holdfast_job_due WHERE scope = ?1 AND state = 'running'"
const READ_LIMITER_STATE = `
  SELECT gate, rate, ${now} AS now, (SELECT count(*) FROM ${RUNNING}) AS running
  FROM holdfast_job_name WHERE scope = ?1 AND NOT paused AND ${hasNoTimedPause}`
const COUNT_GROUPS = `
  WITH RECURSIVE ${GROUPS}, busy AS MATERIALIZED (SELECT grp, count(*) AS running FROM ${RUNNING} GROUP BY grp)
  SELECT found.grp, coalesce(running, 0) AS running,
    (SELECT count(*) FROM (SELECT 1 FROM ${WAITING} AND grp = found.grp LIMIT ?4 + 0)) AS waiting,
    (SELECT rate FROM holdfast_job_rate WHERE scope = ?1 AND grp = found.grp) AS rate
  FROM found LEFT JOIN busy USING (grp) ORDER BY place`

export function planGroupCounts(
  scope: string,
  countsRequest: Survey,
): Plan<SurveyResult | undefined> {
  return {
    statements: [
      { sql: READ_LIMITER_STATE, parameters: [scope] },
      {
        sql: COUNT_GROUPS,
        parameters: [scope, countsRequest.after, countsRequest.groupsMax, countsRequest.waitingMax],
      },
    ],
    parse([name, groups]) {
      const row = name?.rows[0]
      if (row === undefined) return undefined
      return {
        gate: Number(row.gate),
        nowMs: Number(row.now),
        running: Number(row.running),
        rate: optionalText(row.rate),
        groups: (groups?.rows ?? []).map((group) => ({
          group: String(group.grp),
          waiting: Number(group.waiting),
          running: Number(group.running),
          rate: optionalText(group.rate),
        })),
      }
    },
  }
}
