/** Random programs with a random edit, deployed at every point of a run. `edits.long.test.ts` has more seeds. */
import { expect, it } from 'vitest'
import { range } from '../../guarantees/helpers.ts'
import { test } from '../../guarantees/virtual-time.ts'
import type { Call, Statement } from './programs.ts'
import { check, rareOutcomes, testSeeds } from './property.ts'

const counts = testSeeds(
  range(54).map((index) => index + 1),
  false,
)

it('has met every outcome, and few undecidable cases', () => {
  expect(rareOutcomes(counts, 3), JSON.stringify(counts)).toEqual([])
  expect(counts.undecidable ?? 0).toBeLessThan((counts.cases ?? 0) / 20)
})

const step = (site: number, compensates: boolean): Call => ({
  kind: 'step',
  site,
  name: 'a',
  ms: 20,
  compensates,
})
const wait: Call = { kind: 'signal', site: 3, name: 'go', ms: 300 }

/** These edits shift the results of a repeated name, so a cancelled run must park before it compensates. */
const shifts: Record<'add' | 'remove', Statement[]> = {
  add: [{ kind: 'edit', before: [], after: [step(1, true)] }, step(2, true), wait],
  remove: [{ kind: 'edit', before: [step(1, true)], after: [] }, step(2, false), wait],
}

for (const edit of ['add', 'remove'] as const) {
  test(`${edit} the first of two steps of one name, and cancel`, async (fixture) => {
    const reports = await check(fixture, { edit, isGuarded: false, body: shifts[edit] }, {}, true)
    expect(reports).toEqual([])
  })
}
