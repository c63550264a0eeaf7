import { describe } from 'vitest'
import { mariadb } from '../../../src/drivers/mariadb/index.ts'
import { postgres } from '../../../src/drivers/postgres/index.ts'
import {
  engineSuiteWith,
  mariadbServer,
  postgresServer,
} from '../../../src/testing/engines/index.ts'
import { eventStoreCases } from './event-store-cases.ts'

const suite = engineSuiteWith(describe, { controlled: true })

suite('postgres', 'on Postgres', () => eventStoreCases(postgresServer, postgres))
suite('mariadb', 'on MariaDB', () => eventStoreCases(mariadbServer, mariadb))
