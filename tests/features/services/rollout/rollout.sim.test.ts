/** Rollouts under every fault. */
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { rolloutScenario } from '../../../scenarios/rollout/rollout.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it('BG-1: each rollout ends one way, and the users are where its end says', async () => {
  const seeds = seedBudget({ short: 2, long: 15 })
  const options = { faults: 'all', durationMs: 12_000, livenessMs: 300_000, seeds } as const
  const report = await simulate(options, rolloutScenario())
  expectClean(report, seeds / 2)
  expect(report.reached['rolled-back'] ?? 0).toBeGreaterThan(0)
})
