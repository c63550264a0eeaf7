/**
 * Jobs and workflows in the transactions of ORMs on Postgres: the releases that differ most. `jobs.long.test.ts` and
 * `newest.long.test.ts` have all of them, on every database.
 */
import { beforeAll, describe } from 'vitest'
import { engineSuiteWith } from '../../src/testing/engines/index.ts'
import { kyselys } from './clients.mjs'
import { installSet } from './install.mjs'
import { jobCases } from './job-cases.ts'
import { fromSet, orms, prisma8 } from './orms.mjs'
import { places } from './places.ts'

engineSuiteWith(describe)('postgres', 'jobs in the transactions of ORMs on Postgres', () => {
  beforeAll(() => installSet('newest').then(() => installSet('previous')), 900_000)
  jobCases('postgres', places.postgres, {
    Prisma: orms.Prisma,
    TypeORM: orms.TypeORM,
    ...fromSet('previous', kyselys),
    ...fromSet('newest', { MikroORM: orms.MikroORM, Prisma: prisma8 }),
  })
})
