import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { reshardingScenario } from '../../../scenarios/resharding/resharding.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const faults = [
  'kill',
  'pause',
  'machine-crash',
  'partition',
  'stream-break',
  'slow-network',
] as const

it('SH-3, OR-1, OR-2, OR-5: no row is lost, doubled or stale', async () => {
  const seeds = seedBudget({ short: 2, long: 20 })
  const report = await simulate(
    { faults, durationMs: 6_000, livenessMs: 600_000, seeds },
    reshardingScenario(),
  )
  expectClean(report, seeds / 2)
  expect(report.reached.committed ?? 0).toBeGreaterThan(0)
})
