import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../src/api/testing.ts'
import type { FaultKind } from '../../../src/testing/simulator/faults/fault-kind.ts'
import { sharedLimitScenario } from '../../scenarios/resilience/shared-limit.sim.ts'
import { seedBudget } from '../../scenarios/seed-budget.sim.ts'

const faults: readonly FaultKind[] = [
  'kill',
  'pause',
  'machine-crash',
  'partition',
  'stream-break',
  'slow-network',
]
const options = { faults, durationMs: 5_000, livenessMs: 120_000 }

it('RT-1, RT-3: a limit over four processes never gives more than burst and rate', async () => {
  const seeds = seedBudget({ short: 12, long: 300 })
  const report = await simulate({ ...options, seeds }, sharedLimitScenario())
  expectClean(report, seeds / 2)
  for (const label of ['given', 'refused', 'the store was away']) {
    expect([label, (report.reached[label] ?? 0) > 0]).toEqual([label, true])
  }
})

it('RT-5: what is let in uncounted during an outage is found', async () => {
  const run = { ...options, seeds: 60, failuresMax: 1 }
  const report = await simulate(run, sharedLimitScenario('allow'))
  expect(report.failures[0]?.name).toBe('too-many')
})
