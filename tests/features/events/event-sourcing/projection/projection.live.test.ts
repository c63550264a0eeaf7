/** The cases in which the server takes part. The long tests run all of them, also on MySQL and MariaDB. */
import { describe } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../../../src/api/testing/engines.ts'
import { cases, serverCases } from './cases.ts'
import { onServer } from './on-server.ts'
import { postgresPool } from './pools.ts'

const suite = engineSuiteWith(describe, { controlled: true })
const short = Object.entries({ ...cases, ...serverCases }).filter(([name]) =>
  /rollback|unique|parked key waits|swap waits/.test(name),
)
const chosen = Object.fromEntries(short)

suite('postgres', 'projections on Postgres', () => onServer(postgresServer, postgresPool, chosen))
