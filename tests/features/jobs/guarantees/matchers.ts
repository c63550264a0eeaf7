/** Assertions for values that follow from tuning constants. They state what a user would accept, so that tuning breaks no test. */
import { expect } from 'vitest'

/** Matches a number from `min` to `max`, both included. */
export const between = (min: number, max: number) =>
  expect.toSatisfy((value) => value >= min && value <= max, `from ${min} to ${max}`)

/** The first retry comes soon, and the delays grow until the longest is in the range `longestMs`. */
export function expectBackoff(
  delaysMs: readonly number[],
  bounds: { firstMaxMs: number; longestMs: [min: number, max: number] },
): void {
  const shown = `delays of ${delaysMs.map(Math.round).join(', ')} ms`
  expect(delaysMs[0], shown).toBeLessThanOrEqual(bounds.firstMaxMs)
  expect(Math.max(...delaysMs), shown).toBeGreaterThan(2 * delaysMs[0])
  expect(Math.max(...delaysMs), shown).toEqual(between(...bounds.longestMs))
}
