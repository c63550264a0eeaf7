/**
 * `JobAdmin` on MariaDB and MySQL.
 */
import { deletionDelayMs, type JobAdmin } from '../../../core/ports/jobs/job-admin.ts'
import {
  bucketsJson,
  rangeSql,
  rangeValues,
  toHistoryBucket,
} from '../../shared/jobs/history-rows.ts'
import { optionalText } from '../../shared/jobs/job-rows.ts'
import { scopeOf } from '../../shared/names.ts'
import type { MysqlConnection } from '../client.ts'
import type { Rows } from '../server/mysql2.ts'
import { exactDue, nowMs, runningJobs } from './sql.ts'

export interface AdminContext {
  readonly statements: MysqlConnection
  readonly namespace: string
  ensureTables(): Promise<void>
  /** Returns whether the tables exist, without creating them. */
  openIfExists(): Promise<boolean>
}

type Row = Rows[number]

const leasesMax = 10_000
const announcementsStatement = `select value, ${nowMs} - announced as age from holdfast_job_announcement
  where namespace = ? and expires > ${nowMs}`
const keepStatement = `update holdfast_job_name set lingers_until = ${nowMs} + ${2 * deletionDelayMs} where scope = ?`

export function mysqlJobAdmin(context: AdminContext): JobAdmin {
  const { statements, namespace } = context
  return {
    async announce(id, value, ttlMs) {
      await context.ensureTables()
      await statements.call('holdfast_job_announce', [namespace, id, value, Math.ceil(ttlMs)])
    },
    async announcements() {
      if (!(await context.openIfExists())) return []
      const rows = await statements.query<Row>(announcementsStatement, [namespace])
      return rows.map((row) => ({ value: String(row.value), ageMs: Math.max(0, Number(row.age)) }))
    },
    async leases(name, withProgress) {
      const rows = await statements.query<Row>(
        `select id, lease, attempt${withProgress ? ', progress' : ''} from ${runningJobs} and ${exactDue} > ${nowMs} limit ${leasesMax}`,
        [scopeOf(namespace, name)],
      )
      return rows.map((row) => ({
        id: String(row.id),
        lease: String(row.lease),
        attempt: Number(row.attempt),
        progress: optionalText(row.progress),
      }))
    },
    async trim(name, status, keep) {
      const values = [scopeOf(namespace, name), status, keep]
      const results = await statements.sized([`trim ${name}`], (bytes) =>
        statements.call('holdfast_job_trim', [...values, bytes]),
      )
      const [row] = results.flat() as Rows
      return Number(row?.has_more) === 1
    },
    async keepExpired(name) {
      await statements.query(keepStatement, [scopeOf(namespace, name)])
    },
    async addHistory(buckets) {
      await context.ensureTables()
      await statements.call('holdfast_job_add_history', [namespace, bucketsJson(buckets)])
    },
    async history(range) {
      if (!(await context.openIfExists())) return []
      const sql = rangeSql(range, () => '?')
      return (await statements.query<Row>(sql, rangeValues(namespace, range))).map(toHistoryBucket)
    },
  }
}
