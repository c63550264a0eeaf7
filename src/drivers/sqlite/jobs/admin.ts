/**
 * `JobAdmin` on SQLite, and the part of maintenance that depends on `keepExpired`.
 *
 * An ended job expires at its `due`, and is normally deleted then. `keepExpired` stores a deadline in `holdfast_job_linger`, until
 * which each expired job of the name is kept for `deletionDelayMs` more. `trim` makes the oldest jobs of a status expire now.
 */
import { deletionDelayMs, type JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import type { EndStatus } from '../../../core/ports/jobs/stored-job.ts'
import type { SqlRow, SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { rangeSql, rangeValues, toHistoryBucket } from '../../shared/jobs/history-rows.ts'
import { optionalText } from '../../shared/jobs/job-rows.ts'
import { scopeOf } from '../../shared/names.ts'
import { now, nowForReads } from '../due-clock.ts'
import { inBatch, wholeJobBytes } from './batch.ts'
import { historyStatements } from './history.ts'
import type { Plan } from './plan.ts'

// Writes take the scope as ?1. Reads take the clock as ?1 to ?3, and the scope as ?4.
// A statement must name every parameter.
export const NO_CLOCK = 'coalesce(?1, ?2, ?3) IS NOT NULL'
const keepExpiredUntil = (scope: string): string =>
  `coalesce((SELECT expires FROM holdfast_job_linger WHERE scope = ${scope}), 0)`

const deletionDelay = `iif(${keepExpiredUntil('?1')} > ${now}, ${deletionDelayMs}, 0)`
const deletable = `holdfast_job WHERE scope = ?1 AND state = 'ended' AND due <= ${now} - ${deletionDelay} ORDER BY due`
export const deleteExpired: string = `
  DELETE FROM holdfast_job WHERE ${inBatch(deletable, wholeJobBytes)}`
/** When `deleteExpired` next has work. */
export const nextDeletion: string = `
  SELECT max(due, min(due + ${deletionDelayMs}, ${keepExpiredUntil('?1')}))
  FROM (SELECT min(due) AS due FROM holdfast_job WHERE scope = ?1 AND state = 'ended')`
/** A read of the jobs that `keepExpired` has kept, by status. */
export const expiredCounts: string = `
  SELECT status, count(*) AS count FROM holdfast_job INDEXED BY holdfast_job_due
  WHERE scope = ?4 AND state = 'ended' AND due <= iif(${keepExpiredUntil('?4')} > ${nowForReads}, ${nowForReads}, -1) GROUP BY status`
const KEEP_EXPIRED = `INSERT OR REPLACE INTO holdfast_job_linger (scope, expires) VALUES (?1, ${now} + ${2 * deletionDelayMs})`

const BY_STATUS = 'holdfast_job INDEXED BY holdfast_job_listed'
/** The newest job with the status ?5 that is not among the ?6 to keep. */
export const newestExcessSql: string = `
  SELECT changed, id FROM ${BY_STATUS} WHERE scope = ?4 AND status = ?5 AND NOT (state = 'ended' AND due <= ${nowForReads})
  ORDER BY changed DESC, id DESC LIMIT 1 OFFSET ?6 + 0`
/** That job, whose `changed` and id are ?3 and ?4, and the older ones with the status ?2, unless they have expired. */
const EXCESS = `${BY_STATUS} WHERE scope = ?1 AND status = ?2 AND (changed, id) <= (?3, ?4) AND state = 'ended' AND due > ${now}`
const EXPIRE = `UPDATE holdfast_job SET due = ${now} WHERE ${inBatch(`${EXCESS} ORDER BY changed, id`)}`

export const leasesSql: string = `
  SELECT id, lease, attempt, iif(?5, progress, NULL) AS progress FROM holdfast_job INDEXED BY holdfast_job_due
  WHERE scope = ?4 AND state = 'running' AND due > ${nowForReads} LIMIT 10000`

const ANNOUNCE = `
  INSERT OR REPLACE INTO holdfast_job_announcement (namespace, id, value, changed, expires) VALUES (?1, ?2, ?3, ${now}, ${now} + ?4)`
const DELETE_ANNOUNCEMENTS = `DELETE FROM holdfast_job_announcement WHERE expires <= ${now}`
const ANNOUNCEMENTS = `
  SELECT value, max(0, ${nowForReads} - changed) AS age FROM holdfast_job_announcement WHERE namespace = ?4 AND expires > ${nowForReads}`

/** The plan also deletes the jobs that `keepExpired` does not retain, so that the next call does not read them again. */
export function planTrim(scope: string, status: EndStatus, newest: SqlRow): Plan<boolean> {
  const parameters = [scope, status, Number(newest.changed), String(newest.id)]
  return {
    statements: [
      { sql: EXPIRE, parameters },
      { sql: `SELECT 1 FROM ${EXCESS} LIMIT 1`, parameters },
      { sql: deleteExpired, parameters: [scope] },
    ],
    parse: ([, left]) => left?.rows.length === 1,
  }
}

export interface JobTables {
  ensureTables(): Promise<unknown>
  /** Creates nothing in a file that has never had a job. @returns whether the tables exist. */
  openIfExists(): Promise<boolean>
  read(sql: string, ...values: SqlValue[]): Promise<readonly SqlRow[]>
  write<Result>(
    plan: Plan<Result>,
    hints: readonly string[],
    durability?: 'relaxed',
  ): Promise<Result>
}

export function sqliteJobAdmin(
  namespace: string,
  { ensureTables, openIfExists, read, write }: JobTables,
): JobAdmin {
  const scope = (name: string): string => scopeOf(namespace, name)
  // These writes need no sync, because a power cut also ends the processes that they describe.
  const writeRelaxed = (...statements: SqlStatement[]): Promise<void> =>
    write({ statements, parse: () => undefined }, [], 'relaxed')

  return {
    async announce(id, value, ttlMs) {
      await ensureTables()
      await writeRelaxed(
        { sql: ANNOUNCE, parameters: [namespace, id, value, ttlMs] },
        { sql: DELETE_ANNOUNCEMENTS },
      )
    },
    async announcements() {
      const rows = (await openIfExists()) ? await read(ANNOUNCEMENTS, namespace) : []
      return rows.map(({ value, age }) => ({ value: String(value), ageMs: Number(age) }))
    },
    leases: async (name, withProgress) =>
      (await read(leasesSql, scope(name), Number(withProgress))).map((row) => ({
        id: String(row.id),
        lease: String(row.lease),
        attempt: Number(row.attempt),
        progress: optionalText(row.progress),
      })),
    async trim(name, status, keep) {
      // Counting `keep` jobs is slow, so it happens in a read, without the file's write lock.
      const [newest] = await read(newestExcessSql, scope(name), status, keep)
      return newest !== undefined && write(planTrim(scope(name), status, newest), [])
    },
    keepExpired: (name) => writeRelaxed({ sql: KEEP_EXPIRED, parameters: [scope(name)] }),
    async addHistory(buckets) {
      await ensureTables()
      await writeRelaxed(...historyStatements(namespace, buckets))
    },
    async history(range) {
      if (!(await openIfExists())) return []
      const sql = `${rangeSql(range, (index) => `?${index + 3}`)} AND ${NO_CLOCK}`
      return (await read(sql, ...rangeValues(namespace, range))).map(toHistoryBucket)
    },
  }
}
