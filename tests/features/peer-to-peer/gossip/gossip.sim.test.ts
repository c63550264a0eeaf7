import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { gossipDurationMs, gossipScenario } from '../../../scenarios/gossip/gossip.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const faults = [
  'kill',
  'pause',
  'partition',
  'one-way-partition',
  'stream-break',
  'datagram-loss',
  'datagram-disorder',
  'wall-clock-step',
] as const

it('GO-3, GO-4, SM-7: replicas and lists of members converge after healing', async () => {
  const seeds = seedBudget({ short: 2, long: 16 })
  const report = await simulate(
    { faults, durationMs: gossipDurationMs, livenessMs: 300_000, seeds },
    gossipScenario(),
  )
  expectClean(report, seeds / 2)
  expect(report.reached['a member was suspect'] ?? 0).toBeGreaterThan(0)
})
