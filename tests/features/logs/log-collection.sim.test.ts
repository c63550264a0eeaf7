/** Log collection under kills, pauses and failing commits. */
import { it } from 'vitest'
import { expectClean, simulate } from '../../../src/api/testing.ts'
import {
  logCollectionScenario,
  logFaults,
} from '../../scenarios/log-collection/log-collection.sim.ts'
import { seedBudget } from '../../scenarios/seed-budget.sim.ts'

it('LG-1, LG-3: each line is stored once, in the order of its file', async () => {
  const seeds = seedBudget({ short: 2, long: 20 })
  const options = { faults: logFaults, durationMs: 2_000, livenessMs: 120_000, seeds }
  expectClean(await simulate(options, logCollectionScenario()), seeds / 2)
})
