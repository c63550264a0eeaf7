import { expect, it } from 'vitest'
import { replicated } from '../../../../src/api/data.ts'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { cacheScenario } from '../../../scenarios/cache/cache.sim.ts'
import { keyspaceScenario } from '../../../scenarios/keyspace/keyspace.sim.ts'
import { replacementScenario } from '../../../scenarios/keyspace/replacement.sim.ts'
import { isLongRun, seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { sessionsScenario } from '../../../scenarios/sessions/sessions.sim.ts'

const members = ['a', 'b', 'c']
const faults = ['kill', 'pause', 'machine-crash', 'partition', 'stream-break'] as const

it('whole processes keep each consistency, and converge', async () => {
  const seeds = seedBudget({ short: 1, long: 2 })
  const report = await simulate({ faults: 'all', seeds, durationMs: 4_000 }, keyspaceScenario)
  expectClean(report, Math.floor(seeds / 2))
  expect(Object.keys(report.reached)).toEqual(
    expect.arrayContaining(['linearizable ok', 'causal ok']),
  )
})

it.each(['started', 'hasty'] as const)('replaced members keep the data: %s', async (operator) => {
  const seeds = seedBudget({ short: 1, long: 5 })
  const report = await simulate({ seeds }, replacementScenario(operator))
  expect(expectClean(report, seeds).reached['the end']).toBe(seeds)
})

it.runIf(isLongRun)(
  'SS-1, SS-2, SS-5: replicated sessions lose no change and no logout',
  async () => {
    const seeds = seedBudget({ short: 1, long: 2 })
    const scenario = sessionsScenario(replicated({ members, copies: 3, folder: '/data' }))
    const report = await simulate({ faults, seeds, durationMs: 3_000 }, scenario)
    expectClean(report, seeds / 2)
    expect(report.reached['a request came after the logout']).toBeGreaterThan(0)
  },
)

it.runIf(isLongRun)('CI-1, CO-5: a cache on the nodes gives no old value', async () => {
  const seeds = seedBudget({ short: 1, long: 2 })
  const report = await simulate({ faults, seeds, durationMs: 4_000 }, (world) =>
    cacheScenario(world, { members, copies: 2 + (world.seed % 2) }),
  )
  expectClean(report, seeds / 2)
  expect(report.reached['set through']).toBeGreaterThan(0)
})
