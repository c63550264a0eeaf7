import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import { scheduleScenario } from '../../../scenarios/schedule/schedule.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const faults: readonly FaultKind[] = [
  'kill',
  'pause',
  'machine-crash',
  'partition',
  'stream-break',
  'slow-network',
]
const options = { faults, durationMs: 12_000, livenessMs: 300_000 }

it('JS-1: no due time is run twice, and none is lost, when processes die', async () => {
  const seeds = seedBudget({ short: 12, long: 100 })
  const report = await simulate({ ...options, seeds }, scheduleScenario())
  expectClean(report, seeds / 2)
  expect(report.reached['a dead process was followed'] ?? 0).toBeGreaterThan(0)
})
