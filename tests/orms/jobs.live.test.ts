/**
 * Jobs and workflows in the transactions of three ORMs on Postgres. `jobs.long.test.ts` and `newest.long.test.ts` have all ORMs
 * and releases, on every database.
 */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { kyselys } from './clients.mjs'
import { jobCases } from './job-cases.ts'
import { orms } from './orms.mjs'
import { places } from './places.ts'

engineSuiteWith(describe)('postgres', 'jobs in the transactions of ORMs on Postgres', () => {
  jobCases('postgres', places.postgres, { Prisma: orms.Prisma, TypeORM: orms.TypeORM, ...kyselys })
})
