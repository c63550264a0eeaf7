import { describe, test } from 'vitest'
import { engineSuiteWith } from '../../../../../src/api/testing/engines.ts'
import { contest } from './contest.ts'

engineSuiteWith(describe, { controlled: true })('redis', 'histories of leases on redis', () => {
  test('exclude, grow their tokens and serve everyone through a kill, a pause and lost wake-ups', () =>
    contest('redis', { faults: 3, withOld: false }))
})
