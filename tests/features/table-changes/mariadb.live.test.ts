import { describe } from 'vitest'
import { engineSuiteWith, mariadbServer } from '../../../src/api/testing/engines.ts'
import { mysqlCases } from './mysql-cases.ts'

engineSuiteWith(describe, { controlled: true })('mariadb', 'on MariaDB', () =>
  mysqlCases(mariadbServer),
)
