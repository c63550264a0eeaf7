import { expect, it } from 'vitest'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import { retryAfterMsOf } from '../../../src/core/errors/retry-after.ts'

const requesting = (retryAfterMs: unknown) =>
  new HoldfastError('limit-exceeded', 'not-applied', 'busy', { details: { retryAfterMs } })

it.each([
  [60_000, 60_000],
  ['1500', 1_500],
  [0.2, 1],
  [Number.POSITIVE_INFINITY, 3_153_600_000_000],
  [-1, 0],
  [Number.NaN, 0],
  ['soon', 0],
  [undefined, 0],
  [Symbol('soon'), 0],
])('reads %s as %d ms', (request, expected) => {
  expect(retryAfterMsOf(requesting(request))).toBe(expected)
})

it('ignores what is not a Holdfast error', () => {
  expect([{ details: { retryAfterMs: 5 } }, null, 'busy'].map(retryAfterMsOf)).toEqual([0, 0, 0])
})
