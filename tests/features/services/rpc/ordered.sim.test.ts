import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { orderedCalls } from '../../../scenarios/rpc/ordered.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const faults = [
  'kill',
  'pause',
  'partition',
  'one-way-partition',
  'stream-break',
  'slow-network',
] as const
const options = { faults, durationMs: 8_000, faultsMax: 10, livenessMs: 300_000 }

it('ordered calls keep their order and exclude each other under faults', async () => {
  const seeds = seedBudget({ short: 6, long: 40 })
  const report = await simulate({ ...options, seeds }, orderedCalls())
  expectClean(report, seeds / 2)
  for (const outcome of ['ok', 'not-applied', 'unknown']) {
    expect(report.reached[outcome], outcome).toBeGreaterThan(0)
  }
})

it('negative control: calls that are not ordered overtake each other', async () => {
  const report = await simulate({ ...options, seeds: 1 }, orderedCalls(false))
  expect(report.failures[0]?.name).toBe('overtaken')
})
