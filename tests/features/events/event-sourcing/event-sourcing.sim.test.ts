/** Aggregates and projections under every fault. */
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { eventSourcingScenario } from '../../../scenarios/event-sourcing/event-sourcing.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it('CQ-1 to CQ-4, CQ-6: each command takes effect once, also through rebuilds', async () => {
  const seeds = seedBudget({ short: 2, long: 20 })
  const options = { faults: 'all', durationMs: 5_000, livenessMs: 300_000, seeds } as const
  const report = await simulate(options, eventSourcingScenario)
  expectClean(report, seeds / 2)
  expect(report.reached['a rebuild']).toBeGreaterThan(0)
})
