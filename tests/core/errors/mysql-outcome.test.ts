import { expect, test } from 'vitest'
import { mysqlOutcome } from '../../../src/core/errors/mysql-outcome.ts'

test.each([
  [
    'a limit on connections, although its state is that of a syntax error',
    1226,
    '42000',
    'not-applied',
  ],
  ['too many prepared statements', 1461, '42000', 'not-applied'],
  ['a full disk', 1021, 'HY000', 'not-applied'],
  ['a full table', 1114, 'HY000', 'not-applied'],
  ['a Galera node that is not ready', 1047, '08S01', 'not-applied'],
  ['a read-only transaction', 1792, '25006', 'not-applied'],
  ['a network error', 1158, '08S01', 'unknown'],
  ['an error during the commit', 1180, 'HY000', 'unknown'],
  ['an interrupted statement', 1317, '70100', 'unknown'],
  ['an error of a later version', 9876, 'HY000', 'unknown'],
  ['a reset connection', -104, undefined, 'unknown'],
  ['a syntax error', 1064, '42000', 'invalid'],
  ['a duplicate key', 1062, '23000', 'invalid'],
  ['a value that is too long', 1406, '22001', 'invalid'],
  ['a packet that is too large', 1153, '08S01', 'invalid'],
])('%s (%i, %s) is %s', (_, errno, sqlState, outcome) => {
  expect(mysqlOutcome({ errno, sqlState })).toBe(outcome)
})
