import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../src/api/testing.ts'
import { cacheScenario } from '../../scenarios/cache/cache.sim.ts'
import { seedBudget } from '../../scenarios/seed-budget.sim.ts'

const faults = [
  'kill',
  'pause',
  'machine-crash',
  'partition',
  'stream-break',
  'slow-network',
] as const

it('CI-1, CW-3, CW-4, CO-5: no value stays old, and no write is lost', async () => {
  const seeds = seedBudget({ short: 3, long: 100 })
  const report = await simulate(
    { faults, seeds, durationMs: 4_000, livenessMs: 120_000 },
    cacheScenario,
  )
  expectClean(report, seeds / 2)
  expect(Object.keys(report.reached)).toEqual(
    expect.arrayContaining(['set through', 'set behind', 'read after healing']),
  )
})
