import { expect, it } from 'vitest'
import { typedError } from '../../../../src/features/sharding/migrate/connections.ts'

const outcomeOf = (fields) => typedError(Object.assign(new Error('refused'), fields)).outcome

it('blames a migration for its statement, but not for a server that has become read-only', () => {
  expect(outcomeOf({ code: '25001', severity: 'ERROR' })).toBe('invalid')
  expect(outcomeOf({ code: '25006', severity: 'ERROR' })).toBe('not-applied')
  expect(outcomeOf({ errno: 1792, sqlState: '25006' })).toBe('not-applied')
  expect(outcomeOf({ code: '25P03', severity: 'FATAL' })).not.toBe('invalid')
})
