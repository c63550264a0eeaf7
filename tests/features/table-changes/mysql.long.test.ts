import { describe } from 'vitest'
import { engineSuiteWith, mysqlServer } from '../../../src/api/testing/engines.ts'
import { mysqlCases } from './mysql-cases.ts'

engineSuiteWith(describe, { controlled: true })('mysql', 'on MySQL', () => mysqlCases(mysqlServer))
