/**
 * The transactions of every ORM on a hosted Postgres. The other databases are in `other-databases.long.test.ts`.
 */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { ormCases } from './cases.ts'
import { queryBuilders } from './clients.mjs'
import { hostedPostgres } from './hosted.ts'
import { orms } from './orms.mjs'

engineSuiteWith(describe)(['postgres', 'pgbouncer'], 'ORMs on Postgres', () => {
  ormCases('postgres', hostedPostgres, { ...orms, ...queryBuilders })
})
