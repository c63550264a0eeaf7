import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { replicationScenario } from '../../../scenarios/replication/replication.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it('RW-4: no failover loses an acknowledged order', async () => {
  const seeds = seedBudget({ short: 3, long: 45 })
  const report = await simulate(
    { faults: ['kill', 'pause', 'partition'], durationMs: 6_000, livenessMs: 120_000, seeds },
    replicationScenario,
  )
  expectClean(report, Math.floor(seeds / 2))
  expect(report.reached['the primary moved'] ?? 0).toBeGreaterThan(0)
  expect(report.reached['a server diverged'] ?? 0).toBeGreaterThan(0)
})
