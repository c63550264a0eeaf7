import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { mesiDeploys, mesiOptions, mesiScenario } from '../../../scenarios/mesi/mesi.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it('CO-1, CO-3, CO-4, CO-6: no process reads an old value', async () => {
  const seeds = seedBudget({ short: 1, long: 10 })
  const report = await simulate({ ...mesiOptions, seeds }, mesiScenario)
  expectClean(report, seeds / 2)
  expect(Object.keys(report.reached)).toEqual(expect.arrayContaining(['hit', 'miss', 'progress']))
})

it('CO-4: a handover of the directory brings back no earlier value', async () => {
  const seeds = seedBudget({ short: 2, long: 40 })
  const report = await simulate({ ...mesiOptions, seeds }, mesiDeploys)
  expectClean(report, seeds / 2)
  expect(Object.keys(report.reached)).toEqual(expect.arrayContaining(['empty', 'inherited']))
})
