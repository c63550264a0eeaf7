import { describe, test } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { runIncidents } from './incidents.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite(['postgres', 'redis'], 'a cache on Redis that follows a table on postgres', () => {
  test('stays fresh and bounds its loads in each incident', () => runIncidents('postgres', 1))
})
