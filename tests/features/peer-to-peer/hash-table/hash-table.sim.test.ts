import { env } from 'node:process'
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import {
  hashTableOptions,
  hashTableScenario,
} from '../../../scenarios/hash-table/hash-table.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 1, long: 6 })
const firstSeed = Number(env.HOLDFAST_FIRST_SEED ?? 1)

it('DH-3, DH-4: confirmed values outlive a kill and partitions, and all agree after healing', async () => {
  const report = await simulate({ ...hashTableOptions, seeds, firstSeed }, hashTableScenario)
  expectClean(report)
  if (seeds >= 100) expect(report.reached['too few answered']).toBeGreaterThan(0)
})
