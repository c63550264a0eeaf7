import { describe } from 'vitest'
import { postgres } from '../../../src/drivers/postgres/index.ts'
import { engineSuiteWith, postgresServer } from '../../../src/testing/engines/index.ts'
import { eventStoreCases } from './event-store-cases.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'on Postgres', () => {
  eventStoreCases(postgresServer, postgres)
})
