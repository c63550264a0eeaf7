import { expect, it } from 'vitest'
import { runDetector } from '../../../scenarios/gossip/detector-runs.sim.ts'
import { runGossip } from '../../../scenarios/gossip/gossip-runs.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it.each([
  ['SM-2, SM-3, SM-5, SM-7: runs of SWIM', (seed: number) => runDetector('swim', seed)],
  ['PH-3: runs of phi accrual', (seed: number) => runDetector('phi', seed)],
  ['GO-2, GO-3, GO-4: runs of gossip', runGossip],
])('%s', (_, run) => {
  const runs = seedBudget({ short: 100, long: 2_000 })
  let eventful = 0
  for (let seed = 1; seed <= runs; seed++) if (run(seed)) eventful += 1
  expect(eventful).toBeGreaterThan(runs / 2)
})
