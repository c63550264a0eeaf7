/** What the doctor says of machines that this one is not. */
import { expect, it } from 'vitest'
import { ConfigurationError } from '../../../../src/core/errors/errors.ts'
import { loadSqlite } from '../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { formatSize } from '../../../../src/tools/cli/doctor/finding.ts'
import { assessSyncTimes } from '../../../../src/tools/cli/doctor/folder.ts'
import { checkNode, checkSqlite } from '../../../../src/tools/cli/doctor/machine.ts'

it('an old Node is doubtful', () => {
  expect(checkNode('20.20.2').verdict).toBe('doubtful')
  expect(checkNode('24.15.0').verdict).toBe('good')
})

it('an SQLite that can lose writes is named with its remedy', () => {
  const finding = checkSqlite(() => ({ ...loadSqlite(), version: '3.45.1' }))
  expect(finding).toMatchObject({ verdict: 'doubtful', remedy: expect.stringMatching(/use Node/) })
  expect(finding.text).toContain('SQLite 3.45.1 of')
})

it('without any SQLite nothing can be kept', () => {
  const none = (): never => {
    throw new ConfigurationError('no SQLite for Node 20')
  }
  expect(checkSqlite(none)).toMatchObject({ verdict: 'bad', remedy: 'no SQLite for Node 20' })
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
