/** As `edits.sim.test.ts`, with more seeds, and each point with a stop and a kill, with and without a cancel. */
import { expect, it } from 'vitest'
import { range } from '../../guarantees/helpers.ts'
import { rareOutcomes, testSeeds } from './property.ts'

const counts = testSeeds(
  range(150).map((index) => index + 1),
  true,
)

it('has met every outcome, and few undecidable cases', () => {
  expect(rareOutcomes(counts, 50), JSON.stringify(counts)).toEqual([])
  expect(counts.undecidable ?? 0).toBeLessThan((counts.cases ?? 0) / 20)
})
