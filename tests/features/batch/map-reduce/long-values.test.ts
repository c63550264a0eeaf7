import { expect, it } from 'vitest'
import { parseValue, stringifyValue } from '../../../../src/features/batch/map-reduce/value-text.ts'

it('reads a bigint beside a string with millions of escapes', () => {
  const rest = { 'a"1n': [-12n, '3n', '\\', ''] }
  const { text, ...parsed } = parseValue<{ text: string }>(
    stringifyValue({ text: '\n'.repeat(7_000_000), ...rest }),
  )
  expect([text.length, parsed]).toEqual([7_000_000, rest])
})
