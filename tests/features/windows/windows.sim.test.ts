import { env } from 'node:process'
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../src/api/testing.ts'
import { seedBudget } from '../../scenarios/seed-budget.sim.ts'
import { windowsOptions, windowsScenario } from '../../scenarios/windows/windows.sim.ts'

const seeds = seedBudget({ short: 2, long: 10 })
const firstSeed = Number(env.HOLDFAST_FIRST_SEED ?? 1)

it('SW-1, SW-3, SW-4, SW-5: each sale counts once or is late, despite process crashes', async () => {
  const report = await simulate({ ...windowsOptions, seeds, firstSeed }, windowsScenario)
  expectClean(report)
  expect(report.reached['struck during a commit']).toBeGreaterThan(0)
  if (seeds >= 10) expect(report.reached['a sale was late']).toBeGreaterThan(0)
})
