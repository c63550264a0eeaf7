import { describe } from 'vitest'
import { mysql } from '../../../src/drivers/mysql/index.ts'
import { engineSuiteWith, mysqlServer } from '../../../src/testing/engines/index.ts'
import { eventStoreCases } from './event-store-cases.ts'

engineSuiteWith(describe, { controlled: true })('mysql', 'on MySQL', () =>
  eventStoreCases(mysqlServer, mysql),
)
