import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { workloadScenario } from '../../../scenarios/workload/workload.sim.ts'

const faults = [
  'kill',
  'pause',
  'machine-crash',
  'partition',
  'stream-break',
  'slow-network',
] as const

it('JS-5, HL-3: no task is lost or doubled, and no singleton runs twice, when agents and the scheduler die', async () => {
  const seeds = seedBudget({ short: 2, long: 25 })
  const report = await simulate(
    { faults, durationMs: 12_000, livenessMs: 120_000, seeds },
    workloadScenario(),
  )
  expectClean(report, Math.floor(seeds / 3))
  // A few seeds need not reach everything.
  if (seeds < 20) return
  expect(Object.keys(report.reached)).toEqual(
    expect.arrayContaining([
      'the scheduler died',
      'a singleton was placed again',
      'a task was delivered again',
    ]),
  )
})
