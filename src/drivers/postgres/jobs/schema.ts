/**
 * The schema of jobs and workflows in Postgres. To change it, append a migration: CONTRIBUTING.md has the rules.
 */

import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import { statements as baseline } from './migrations/001-baseline.sql'
import { statements as sharedBatches } from './migrations/002-shared-batches.sql'
import { statements as searchPaths } from './migrations/003-search-paths.sql'
import { statements as byteLimits } from './migrations/004-byte-limits.sql'

export const postgresJobSchema: SqlSchema = {
  name: 'jobs',
  baseline: { postgres: baseline },
  migrations: [
    { name: 'shared-batches', altersTable: 'holdfast_job', postgres: sharedBatches },
    { name: 'search-paths', altersTable: 'holdfast_job, holdfast_job_tag', postgres: searchPaths },
    { name: 'byte-limits', postgres: byteLimits },
  ],
}
