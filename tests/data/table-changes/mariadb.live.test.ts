import { describe } from 'vitest'
import { engineSuiteWith, mariadbServer } from '../../../src/testing/engines/index.ts'
import { mysqlCases } from './mysql-cases.ts'

engineSuiteWith(describe, { controlled: true })('mariadb', 'on MariaDB', () =>
  mysqlCases(mariadbServer),
)
