/**
 * Jobs and workflows in the transactions of three ORMs on Postgres. `jobs.long.test.ts` has all ORMs and releases,
 * on every database.
 */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { kyselys } from './clients.mjs'
import { jobCases } from './job-cases.ts'
import { ormsOn } from './orms.mjs'
import { places } from './places.ts'

engineSuiteWith(describe)('postgres', 'jobs in the transactions of ORMs on Postgres', () => {
  const chosen = Object.entries(ormsOn('postgres')).filter(([name]) =>
    /^(Prisma .|TypeORM)$/.test(name),
  )
  jobCases('postgres', places.postgres, { ...Object.fromEntries(chosen), ...kyselys })
})
