import { expect, it } from 'vitest'
import { simulate } from '../../../../src/api/testing/simulator/node.ts'
import type { Registry, RegistryEntry, RegistryNews } from '../../../../src/core/ports/registry.ts'
import { leftValue } from '../../../../src/core/primitives/registration/membership-list.ts'
import { expectClean } from '../../../../src/testing/simulator/expect-clean.ts'
import {
  type DiscoveryScenarioOptions,
  discoveryFaults,
  discoveryScenario,
} from '../../../scenarios/discovery/discovery.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 50, long: 200 })

const run = (seeds: number, setup: DiscoveryScenarioOptions) =>
  simulate(
    { seeds, faults: discoveryFaults, faultsMax: 6, durationMs: 10_000 },
    discoveryScenario(setup),
  )

it('RG-1, RG-3, RG-4, LB-1: under faults lists stay sane and agree after healing', async () => {
  const tookMs: number[] = []
  const report = await run(seeds, { converged: (ms) => tookMs.push(ms) })
  expectClean(report, seeds * 0.75)
  expect(tookMs.length).toBeGreaterThanOrEqual(seeds)
  // A watch looks for a lost registry five times a second.
  expect(Math.max(...tookMs)).toBeLessThanOrEqual(1_000)
  for (const label of [
    'a list outlived an outage',
    'a list was protected',
    'a list was stale',
    'an instance left',
    'an instance was cut off',
    'an old incarnation left late',
  ]) {
    expect(report.reached[label], label).toBeGreaterThan(seeds / 20)
  }
})

/** Changes what a consumer hears. */
function hearing(
  registry: Registry,
  change: (heard: AsyncIterable<RegistryNews>) => AsyncIterable<RegistryNews>,
): Registry {
  return { ...registry, watch: (prefix, signal) => change(registry.watch(prefix, signal)) }
}

const entriesIn = (news: RegistryNews): readonly RegistryEntry[] => {
  if (news.kind === 'silence') return []
  return news.kind === 'snapshot' ? news.entries : news.put
}

it('a list that is emptied when the registry is lost is found (negative control)', async () => {
  const report = await run(20, {
    breakConsumers: (registry) =>
      hearing(registry, async function* (heard) {
        const known = new Map<string, RegistryEntry>()
        for await (const news of heard) {
          for (const entry of entriesIn(news)) known.set(entry.key, entry)
          if (news.kind === 'silence') {
            const put = [...known.values()].map((entry) => ({ ...entry, value: leftValue }))
            yield { kind: 'changes', put, gone: [] }
          }
          yield news
        }
      }),
  })
  expect(['emptied', 'outage']).toContain(report.failures[0]?.name)
})

it('a consumer that misses every goodbye is found (negative control)', async () => {
  const report = await run(20, {
    breakConsumers: (registry) =>
      hearing(registry, async function* (heard) {
        for await (const news of heard) {
          if (news.kind !== 'changes') yield news
          else {
            const put = news.put.filter(({ value }) => value !== leftValue)
            yield { kind: 'changes', put, gone: [] }
          }
        }
      }),
  })
  expect(['lingering', 'agreement']).toContain(report.failures[0]?.name)
})

it('RG-4: old news of who has left is refused, and does no harm', async () => {
  const report = await run(20, {
    breakConsumers: (registry) =>
      hearing(registry, async function* (heard) {
        const before = new Map<string, RegistryEntry>()
        for await (const news of heard) {
          yield news
          const left = entriesIn(news).filter(({ value }) => value === leftValue)
          const put = left.flatMap(({ key }) => before.get(key) ?? [])
          if (put.length > 0) yield { kind: 'changes', put, gone: [] }
          for (const entry of entriesIn(news)) {
            if (entry.value !== leftValue) before.set(entry.key, entry)
          }
        }
      }),
  })
  expectClean(report)
})

it('an instance that does not notice its lost session is found (negative control)', async () => {
  const report = await run(20, {
    breakInstances: (registry) => ({
      ...registry,
      async openSession(options) {
        const session = await registry.openSession(options)
        const { id, incarnation, register, deregister, close } = session
        const lost = new AbortController().signal
        return { id, incarnation, lost, register, deregister, close }
      },
    }),
  })
  expect(report.failures.map(({ name }) => name)).toEqual(['agreement'])
})
