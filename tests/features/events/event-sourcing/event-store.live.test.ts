import { describe } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../../src/api/testing/engines.ts'
import { eventStoreCases } from './event-store-cases.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'on Postgres', () => {
  eventStoreCases(postgresServer, postgres)
})
