/** What the doctor says of machines that this one is not. */
import { expect, it } from 'vitest'
import { ConfigurationError } from '../../errors.ts'
import { loadSqlite } from '../../runtime/nodejs/sqlite/sqlite-library.ts'
import { sizeText } from './finding.ts'
import { syncVerdict } from './folder.ts'
import { nodeFinding, sqliteFinding } from './machine.ts'

it('an old Node is doubtful', () => {
  expect(nodeFinding('20.20.2').verdict).toBe('doubtful')
  expect(nodeFinding('24.15.0').verdict).toBe('good')
})

it('an SQLite that can lose writes is named with its remedy', () => {
  const finding = sqliteFinding(() => ({ ...loadSqlite(), version: '3.45.1' }))
  expect(finding).toMatchObject({ verdict: 'doubtful', remedy: expect.stringMatching(/use Node/) })
  expect(finding.text).toContain('SQLite 3.45.1 of')
})

it('without any SQLite nothing can be kept', () => {
  const none = (): never => {
    throw new ConfigurationError('no SQLite for Node 20')
  }
  expect(sqliteFinding(none)).toMatchObject({ verdict: 'bad', remedy: 'no SQLite for Node 20' })
})

it('a sync that takes no time reached no disk', () => {
  expect(syncVerdict([0.002, 0.001, 9]).verdict).toBe('doubtful')
  expect(syncVerdict([4, 0.001, 5])).toMatchObject({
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
  expect(sizeText(bytes)).toBe(text)
})
