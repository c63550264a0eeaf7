import { describe } from 'vitest'
import { engineSuiteWith, mysqlServer } from '../../../src/testing/engines/index.ts'
import { mysqlCases } from './mysql-cases.ts'

engineSuiteWith(describe, { controlled: true })('mysql', 'on MySQL', () => mysqlCases(mysqlServer))
