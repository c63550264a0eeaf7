/** What Postgres servers tell of themselves, and what is said to each. The live ones are in `tests/drivers`. */
import { expect, test } from 'vitest'
import { findServerError } from '../../../../src/drivers/postgres/server/preflight.ts'

const good = {
  version: 130_000,
  isolation: 'read committed',
  read_only: 'off',
  is_replica: false,
  has_primary: false,
}

test('the oldest version that works, and the one before it', () => {
  expect(findServerError(good)).toBeUndefined()
  expect(findServerError({ ...good, version: 120_022 })).toMatchObject({
    code: 'configuration',
    outcome: 'invalid',
    message: 'this Postgres is version 12; expected 13 or newer: upgrade it',
  })
})
