/** Atomic commits under every fault. Their mutants are in `tests/mutants/commits.mjs`. */
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { commitScenario } from '../../../scenarios/commit/commit.sim.ts'
import { protocols } from '../../../scenarios/commit/transfers.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it('TP-2, TC-8: money is conserved and every transfer ends', async () => {
  const seeds = seedBudget({ short: 4, long: 40 })
  const report = await simulate(
    { faults: 'all', durationMs: 6_000, livenessMs: 300_000, seeds },
    commitScenario(),
  )
  expectClean(report, seeds / 2)
  const ends = protocols.flatMap((protocol) => [`${protocol} committed`, `${protocol} rolled-back`])
  expect(Object.keys(report.reached)).toEqual(expect.arrayContaining(ends))
})
