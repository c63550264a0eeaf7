/**
 * `JobSearch` on SQLite.
 */
import type { JobSearch } from '../../../core/ports/jobs/job-search.ts'
import { sqlJobSearch } from '../../shared/jobs/sql-search.ts'
import { nowForReads } from '../due-clock.ts'
import type { JobTables } from './admin.ts'

export const sqliteJobSearch = (
  scopeOf: (name: string) => string,
  read: JobTables['read'],
): JobSearch =>
  sqlJobSearch({
    now: nowForReads,
    scopeOf,
    // The clock is ?1 to ?3.
    placeholder: (position) => `?${position + 3}`,
    tagged(bind, scope, tags) {
      const ids = Object.entries(tags).map(
        ([name, value]) => `SELECT job FROM holdfast_job_tag INDEXED BY holdfast_job_tag_listed
          WHERE scope = ${bind(scope)} AND name = ${bind(name)} AND value = ${bind(value)}`,
      )
      return `(${ids.join(' INTERSECT ')}) CROSS JOIN holdfast_job INDEXED BY sqlite_autoindex_holdfast_job_1 ON id = job`
    },
    ended: (bind, scope) =>
      `holdfast_job INDEXED BY holdfast_job_due WHERE scope = ${bind(scope)} AND state = 'ended'`,
    query: (text, values) => read(text, ...values),
  })
