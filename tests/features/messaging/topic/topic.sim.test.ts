import { env } from 'node:process'
import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { LogStore } from '../../../../src/core/ports/log-store.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import type { SimulationReport } from '../../../../src/testing/simulator/world.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { type TopicScenarioOptions, topicScenario } from '../../../scenarios/topic/topic.sim.ts'

const seeds = seedBudget({ short: 20, long: 60 })
const firstSeed = Number(env.HOLDFAST_FIRST_SEED ?? 1)
const faults: readonly FaultKind[] = [
  'kill',
  'pause',
  'machine-crash',
  'hint-loss',
  'slow-disk',
  'wall-clock-step',
]
const options = { faults, durationMs: 5_000, livenessMs: 300_000 }

it('KO-1, KO-2, G-6: nothing lost, nothing passed over, one effect, order by key', async () => {
  const report = await simulate({ ...options, seeds, firstSeed }, topicScenario())
  expectClean(report)
  expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.5)
  expect(report.reached['an attempt was repeated'] ?? 0).toBeGreaterThan(0)
  expect(report.reached['a late commit was refused'] ?? 0).toBeGreaterThan(0)
})

it('KO-1: the same with queues that have no keys', async () => {
  const scenario = topicScenario({ hasBroker: true })
  expectClean(await simulate({ ...options, seeds: Math.ceil(seeds / 2), firstSeed }, scenario))
})

/** Both change what the members of a group are given. */
const brokenParts =
  (change: (part: Parameters<Parameters<LogStore['join']>[3]>[0]) => object) =>
  (store: LogStore): LogStore => ({
    ...store,
    join: (log, group, join, work) =>
      store.join(log, group, join, (part) => work({ ...part, ...change(part) })),
  })

describe('mutants are found', () => {
  const found = async (plant: TopicScenarioOptions): Promise<string | undefined> => {
    const report: SimulationReport = await simulate(
      { ...options, seeds: 100, failuresMax: 1 },
      topicScenario(plant),
    )
    return report.failures[0]?.name
  }

  it('a handler that returns before its effect', async () => {
    expect(await found({ returnsFirst: true })).toBe('ahead')
  })

  it('an effect without its note', async () => {
    expect(await found({ noNote: true })).toMatch(/once|order/)
  })

  it('a store that commits what it has only shown', async () => {
    const breakStore = brokenParts((part) => ({
      async read(page: Parameters<typeof part.read>[0]) {
        const got = await part.read(page)
        await part.commit(got.next)
        return got
      },
    }))
    expect(await found({ breakStore })).toMatch(/no-loss|order|no-progress/)
  })

  it('a store that passes an entry over', async () => {
    const breakStore = brokenParts((part) => ({
      async read(page: Parameters<typeof part.read>[0]) {
        const got = await part.read(page)
        return got.entries.length < 3 ? got : { ...got, entries: got.entries.slice(1) }
      },
    }))
    expect(await found({ breakStore })).toMatch(/no-loss|order|no-progress/)
  })
})
