import { expect, it } from 'vitest'
import { findExpired } from '../../../../src/features/recovery/backup/archiver.ts'

const generations = [
  { number: 1, sinceMs: 100, verifiedMs: 110 },
  { number: 2, sinceMs: 200, verifiedMs: 210 },
  { number: 3, sinceMs: 300 },
  { number: 4, sinceMs: 400, verifiedMs: 410 },
  { number: 5 },
]

it.each([
  ['all are younger than the horizon', 99, []],
  ['the horizon lies in the log of the first', 199, []],
  ['the second begins at the horizon', 200, [1]],
  ['the third has passed no drill', 399, [1]],
  ['the last good one stays for ever', 1e12, [1, 2, 3]],
])('PI-6: retention deletes nothing that is needed: %s', (_, horizonMs, numbers) => {
  expect(findExpired(generations, horizonMs).map(({ number }) => number)).toEqual(numbers)
})

it('PI-6: a damaged generation does not let older ones expire', () => {
  const damaged = generations.map((one) => ({ ...one, isDamaged: one.number === 4 }))
  expect(findExpired(damaged, 1e12).map(({ number }) => number)).toEqual([1])
})
