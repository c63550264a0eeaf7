import { describe, test } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { runIncidents } from './incidents.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const [engine, seed] of Object.entries({ postgres: 2, mysql: 3, mariadb: 4 })) {
  engineSuite([engine, 'redis'], `a cache on Redis that follows a table on ${engine}`, () => {
    test('stays fresh and bounds its loads in each incident', () => runIncidents(engine, seed))
  })
}
