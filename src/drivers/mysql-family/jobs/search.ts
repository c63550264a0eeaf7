/**
 * `JobSearch` on MySQL and MariaDB.
 */
import type { JobSearch } from '../../../core/ports/jobs/job-search.ts'
import { sqlJobSearch } from '../../shared/jobs/sql-search.ts'
import type { MysqlStatements } from '../client.ts'
import { nowMs } from './sql.ts'
import type { TagDigests } from './tags.ts'

export const mysqlJobSearch = (
  scopeOf: (name: string) => string,
  statements: MysqlStatements,
  digestsOf: TagDigests,
): JobSearch =>
  sqlJobSearch({
    now: nowMs,
    scopeOf,
    placeholder: (_, value) => (value === '' ? 'coalesce(?, space(0))' : '?'),
    tagged(bind, scope, tags) {
      const digests = digestsOf(scope, tags).map((digest) => `unhex(${bind(digest)})`)
      // The index may also list a job under tags that it had earlier.
      const stillHas = Object.entries(tags).map(([name, value]) => {
        const pair = `,${JSON.stringify(name)}:${JSON.stringify(value)}`
        return `locate(${bind(pair)}, concat(',', substring(tags, 2))) > 0`
      })
      return `(select job from holdfast_job_tag force index (holdfast_job_tag_digest) where digest in (${digests.join(', ')})
          group by job having count(*) = ${digests.length}) as tagged
        straight_join holdfast_job force index (holdfast_job_seq) on seq = job and ${stillHas.join(' and ')}`
    },
    ended: (bind, scope) =>
      `holdfast_job force index (holdfast_job_due) where scope = ${bind(scope)} and state = 'ended'`,
    // MySQL refuses a double as a limit, which is how mysql2 sends a number.
    query: (text, values) => statements.query(text, values.map(String)),
  })
