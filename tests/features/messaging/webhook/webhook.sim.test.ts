/** Webhooks under every fault. */
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { webhookScenario } from '../../../scenarios/webhook/webhook.sim.ts'

it('BN-1: each webhook reaches its receiver, and none is called delivered before', async () => {
  const seeds = seedBudget({ short: 5, long: 100 })
  const options = { faults: 'all', durationMs: 3_000, livenessMs: 3_600_000, seeds } as const
  const report = await simulate(options, webhookScenario())
  expectClean(report, seeds / 2)
  expect(report.reached['a repeat'] ?? 0).toBeGreaterThan(0)
})
