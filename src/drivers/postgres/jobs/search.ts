/**
 * `JobSearch` on Postgres.
 */
import type { JobSearch } from '../../../core/ports/jobs/job-search.ts'
import { sqlJobSearch } from '../../shared/jobs/sql-search.ts'
import type { Query } from './admin.ts'
import type { ScopeOf } from './encoding.ts'
import { nowMs } from './sql.ts'

export const postgresJobSearch = (scopeOf: ScopeOf, query: Query): JobSearch =>
  sqlJobSearch({
    now: `(select ${nowMs})`,
    scopeOf,
    placeholder: (position, value) =>
      `$${position}::${typeof value === 'number' ? 'bigint' : 'text'}`,
    tagged(bind, scope, tags) {
      // The digest must agree with `holdfast_job_sync`.
      const ids = Object.entries(tags).map(
        ([name, value]) => `select id as job from holdfast_job_tag where tag = (select
          substr(sha256(convert_to(${bind(scope)} || length(${bind(name)}) || ':' || ${bind(name + value)}, 'UTF8')), 1, 16))`,
      )
      // With `offset 0` the job is looked up by its key alone.
      return `(${ids.join(' intersect ')}) tagged,
        lateral (select * from holdfast_job where key = ${bind(scope)} || tagged.job offset 0) found`
    },
    ended: (bind, scope) => `holdfast_job where scope || state = ${bind(`${scope}ended`)}`,
    query,
  })
