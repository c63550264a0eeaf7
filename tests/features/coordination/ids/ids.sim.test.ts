import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import { type IdsPlant, idsScenario } from '../../../scenarios/ids/ids.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 40, long: 300 })
const faults: readonly FaultKind[] = [
  'kill',
  'pause',
  'machine-crash',
  'slow-disk',
  'wall-clock-step',
]
const options = { faults, durationMs: 4_000, livenessMs: 120_000 }

it('SQ-2, SQ-3, SQ-6: no id comes twice, and nothing is oversold', async () => {
  const report = await simulate({ ...options, seeds }, idsScenario())
  expectClean(report)
  expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.8)
  for (const label of ['no id for now', 'sold', 'sold out']) {
    expect([label, (report.reached[label] ?? 0) > seeds / 10]).toEqual([label, true])
  }
})

describe('mutants are found', () => {
  const found = async (plant: IdsPlant): Promise<string | undefined> => {
    const run = { ...options, seeds: 150, failuresMax: 1 }
    return (await simulate(run, idsScenario(plant))).failures[0]?.name
  }

  it('SQ-3: a worker number is taken whoever has it', async () => {
    const store: IdsPlant['store'] = (sound) => ({
      ...sound,
      async put(write) {
        const there = await sound.get(write.space, write.key)
        return sound.put({ ...write, expected: there?.version ?? 'absent' })
      },
    })
    expect(await found({ store })).toBe('came-twice')
  })

  it('SQ-2: numbers are given out before they are durably taken', async () => {
    expect(await found({ durability: 'relaxed' })).toBe('came-twice')
  })

  it('SQ-6: a buyer without an answer asks under another id', async () => {
    expect(['oversold', 'two-answers']).toContain(await found({ forgetful: true }))
  })
})
