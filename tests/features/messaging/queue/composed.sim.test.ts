import { env } from 'node:process'
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import { composedQueueScenario } from '../../../scenarios/queue/composed.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 15, long: 60 })
const firstSeed = Number(env.HOLDFAST_FIRST_SEED ?? 1)
const faults: readonly FaultKind[] = [
  'kill',
  'pause',
  'machine-crash',
  'hint-loss',
  'slow-disk',
  'wall-clock-step',
]

it('QU-1, QU-6: a broker without ids stores each message once, loses none, and gives back what is taken back', async () => {
  const options = { faults, durationMs: 5_000, livenessMs: 300_000 }
  const report = await simulate({ ...options, seeds, firstSeed }, composedQueueScenario())
  expectClean(report)
  expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.5)
  expect(report.reached['a message was taken back'] ?? 0).toBeGreaterThan(0)
})

it('QD-3: a tombstone that expires with its id is found when the wall clock steps', async () => {
  const options = { faults: ['wall-clock-step'], durationMs: 5_000, livenessMs: 300_000 } as const
  const report = await simulate(
    { ...options, seeds: 8 },
    composedQueueScenario('tombstone-expires-with-id'),
  )
  expect(() => expectClean(report)).toThrow('came all the same')
})
