/** The collection of jobs on every engine, with SQLite as the other side. */
import { engineSuiteWith } from 'holdfast/testing/engines'
import { describe } from 'vitest'
import { engines } from '../../../features/jobs/workflow/engines.mjs'
import { engineCases, stateCase } from './cases.ts'
import { serverOf } from './sides.ts'

const servers = ['postgres', 'redis', 'redis-cluster', 'mariadb', 'mysql']

describe('jobs on sqlite', () => {
  const file = serverOf('sqlite')
  stateCase(serverOf('sqlite').side, file.side)
  engineCases(file.side)
})

for (const engine of servers) {
  engineSuiteWith(describe)(engines[engine].needs, `jobs on ${engine}`, () => {
    const [server, file] = [serverOf(engine), serverOf('sqlite')]
    describe('as the target', () => stateCase(file.side, server.side))
    describe('as the source', () => stateCase(server.side, file.side))
    // Those of these two are in `tests/drivers/mysql-family/transfer/jobs.long.test.ts`.
    if (engine !== 'mariadb' && engine !== 'mysql') engineCases(server.side)
  })
}
