/**
 * The schema of jobs and workflows in Postgres. To change a table, append a migration; a function is edited in
 * `../routines/jobs.sql`. CONTRIBUTING.md has the rules.
 */

import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { routines } from '../routines/jobs.sql'
import { statements as baseline } from './migrations/001-baseline.sql'
import { statements as sharedBatches } from './migrations/002-shared-batches.sql'
import { statements as beginJob } from './migrations/002-shared-batches-begin-job.sql'
import { statements as fixedFunctions } from './migrations/002-shared-batches-functions.sql'
import { statements as searchPaths } from './migrations/003-search-paths.sql'

export const postgresJobSchema: SqlSchema = {
  name: 'jobs',
  baseline: { postgres: baseline },
  migrations: [
    {
      name: 'shared-batches',
      hadRoutines: true,
      altersTable: 'holdfast_job',
      // The tables come last, because their statements block `holdfast_job` until the commit.
      postgres: [...fixedFunctions, ...beginJob, ...sharedBatches],
    },
    {
      name: 'search-paths',
      hadRoutines: true,
      altersTable: 'holdfast_job, holdfast_job_tag',
      postgres: searchPaths,
    },
  ],
  numbered: [{ table: 'holdfast_job', column: 'seq', order: 'key DESC' }],
  routines: { postgres: routines },
}
