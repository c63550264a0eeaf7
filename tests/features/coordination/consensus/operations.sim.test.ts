import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import {
  onCluster,
  onStateMachine,
  operationsScenario,
  storyNames,
} from '../../../scenarios/consensus/operations.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

describe.each([
  ['state machine', onStateMachine],
  ['cluster', onCluster],
])('RF-6: operations on a %s', (_, program) => {
  it.each(storyNames)('%s', async (story) => {
    const seeds = seedBudget({ short: 1, long: 10 })
    const report = await simulate({ seeds }, operationsScenario(program, story))
    expect(expectClean(report, seeds).reached['the end']).toBe(seeds)
  })
})
