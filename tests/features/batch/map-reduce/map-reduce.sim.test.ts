import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { jobsScenario } from '../../../scenarios/map-reduce/map-reduce.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const faults = [
  'kill',
  'pause',
  'machine-crash',
  'partition',
  'stream-break',
  'slow-network',
] as const

it('MR-1, MR-2, MR-5, ML-2, ML-3: jobs give the exact answer and leave nothing, despite process crashes', async () => {
  const seeds = seedBudget({ short: 1, long: 15 })
  const report = await simulate(
    { faults, seeds, durationMs: 6_000, livenessMs: 300_000 },
    jobsScenario,
  )
  expectClean(report, seeds / 2)
  if (seeds < 15) return
  expect(Object.keys(report.reached)).toEqual(
    expect.arrayContaining(['jobResumed', 'stragglerCopied', 'mapOutputLost']),
  )
})
