/**
 * The schema of jobs and workflows in Postgres. To change it, append a migration: CONTRIBUTING.md has the rules.
 */
import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import { addFunctions } from './add-functions.ts'
import { adminTables } from './admin.ts'
import { baselineFunctions } from './baseline.ts'
import { beginFunction } from './begin-function.ts'
import { storedCounts } from './counts/stored-counts.ts'
import { exchangeFunctions } from './exchange-functions.ts'
import { readFunctions } from './read-functions.ts'
import { jobTables } from './tables.ts'
import { tagsAndOutput } from './tags-and-output.ts'

/** The tools that advance sequences after a move by logical replication find only those that a column owns. */
const ownedSequence = 'alter sequence holdfast_job_seq owned by holdfast_job.seq;'

export const postgresJobSchema: SqlSchema = {
  name: 'jobs',
  baseline: { postgres: [jobTables + baselineFunctions] },
  migrations: [
    {
      name: 'shared-batches',
      altersTable: 'holdfast_job',
      postgres: [
        adminTables +
          addFunctions +
          exchangeFunctions +
          readFunctions +
          beginFunction +
          ownedSequence +
          tagsAndOutput +
          storedCounts,
      ],
    },
  ],
}
