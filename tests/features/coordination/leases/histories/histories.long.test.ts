import { describe, test } from 'vitest'
import { engineSuiteWith } from '../../../../../src/api/testing/engines.ts'
import { contest } from './contest.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const engine of ['sqlite', 'redis', 'postgres', 'mysql', 'mariadb']) {
  engineSuite(engine === 'sqlite' ? [] : engine, `histories of leases on ${engine}`, () => {
    test('exclude, grow their tokens and serve everyone, with the previous release among the contenders', () =>
      contest(engine, { faults: 12, withOld: true }))
  })
}
