/** The cases in which the server takes part. The long tests run all of them, also on MariaDB. */
import { describe } from 'vitest'
import { mysql } from '../../../../src/drivers/mysql/index.ts'
import {
  engineSuiteWith,
  mysqlServer,
  postgresServer,
} from '../../../../src/testing/engines/index.ts'
import { cases, serverCases } from './cases.ts'
import { onServer } from './on-server.ts'
import { mysqlPool, postgresPool } from './pools.ts'

const suite = engineSuiteWith(describe, { controlled: true })
const short = Object.entries(cases).filter(([name]) =>
  /rollback|unique|parked key waits/.test(name),
)
const chosen = { ...Object.fromEntries(short), ...serverCases }

suite('postgres', 'projections on Postgres', () => onServer(postgresServer, postgresPool, chosen))
suite('mysql', 'projections on MySQL', () => onServer(mysqlServer, mysqlPool(mysql), chosen))
