/**
 * The transactions of every ORM on a hosted Postgres. `other-databases.long.test.ts` has the other databases, and older releases.
 */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { ormCases } from './cases.ts'
import { queryBuilders } from './clients.mjs'
import { hostedPostgres } from './hosted.ts'
import { ormsOn } from './orms.mjs'

engineSuiteWith(describe)(['postgres', 'pgbouncer'], 'ORMs on Postgres', () => {
  ormCases('postgres', hostedPostgres, { ...ormsOn('postgres'), ...queryBuilders })
})
