import { expect, it } from 'vitest'
import { parseInstant } from '../../../../src/core/runtime/text/instant.ts'

it.each([
  '2025-03-01T12:00:10.5Z',
  '2025-03-01t12:00:10,500z',
  '2025-03-01T13:00:10.500+01',
  '2025-03-01 13:00:10.500123+01',
  '2025-03-01 13:00:10.5 +0100 CET',
  '2025-03-01T08:30:10.5-03:30',
  ' 2025-03-01 12:00:10.500 UTC\n',
])('reads %j', (text) => expect(parseInstant(text)).toBe(Date.UTC(2025, 2, 1, 12, 0, 10, 500)))

it.each([
  '2025-02-30T12:00:10Z',
  '2025-02-29',
  '2025-13-01',
  '2025-03-01T25:00Z',
  '2025-03-01T12:00:10',
  '2025-03-01 12:00:10 BST',
  '01/03/2025',
  'order 1',
])('refuses %j', (text) => expect(parseInstant(text)).toBeUndefined())
