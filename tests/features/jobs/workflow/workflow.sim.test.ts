import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { scenarios } from '../../../scenarios/registry.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it('workflows end correctly under crashes, and no finished step runs again', async () => {
  const seeds = seedBudget({ short: 5, long: 300 })
  const { options, scenario } = scenarios.workflow
  const report = await simulate({ ...options, seeds }, scenario)
  expectClean(report, seeds / 3)
  expect(Object.keys(report.reached).sort()).toEqual([
    'a crash interrupted a step',
    'a pivot refused a cancel',
    'a step was repeated',
    'a step without a result was compensated',
  ])
})

it('runs take turns with a key under crashes, and leave none taken', async () => {
  const seeds = seedBudget({ short: 5, long: 300 })
  const { options, scenario } = scenarios.exclusive
  const report = await simulate({ ...options, seeds }, scenario)
  expectClean(report, seeds / 3)
  expect(Object.keys(report.reached).sort()).toEqual([
    'a wait timed out',
    'several runs waited',
    'two runs shared a key',
  ])
})
