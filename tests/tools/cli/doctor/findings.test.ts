/** What the doctor says of machines that this one is not. */
import { expect, it } from 'vitest'
import { formatSize } from '../../../../src/tools/cli/doctor/finding.ts'
import { assessSyncTimes } from '../../../../src/tools/cli/doctor/folder.ts'
import { checkNode, checkSqlite } from '../../../../src/tools/cli/doctor/machine.ts'
import { withSqliteVersion } from '../../../core/runtime/nodejs/sqlite/sqlite-version.ts'

it('a Node before 26 is bad', () => {
  expect(checkNode('25.9.0').verdict).toBe('bad')
  expect(checkNode('26.0.0').verdict).toBe('good')
})

it.each([
  ['3.45.1', 'SQLite 3.45.1 can lose writes'],
  [undefined, 'node:sqlite is missing'],
])('the SQLite version %s is bad: %s', (version, remedy) => {
  using _ = withSqliteVersion(version)
  expect(checkSqlite()).toMatchObject({ verdict: 'bad', remedy: expect.stringContaining(remedy) })
})

it('a sync that takes no time reached no disk', () => {
  expect(assessSyncTimes([0.002, 0.001, 9]).verdict).toBe('doubtful')
  expect(assessSyncTimes([4, 0.001, 5])).toMatchObject({
    verdict: 'good',
    text: 'a sync takes 4.00 ms (median of 3)',
  })
})

it.each([
  [0, '0 bytes'],
  [999, '999 bytes'],
  [1_500_000, '1.5 MB'],
  [2e15, '2000.0 TB'],
])('%i bytes are %s', (bytes, text) => {
  expect(formatSize(bytes)).toBe(text)
})
