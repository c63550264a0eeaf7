import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import {
  type IdempotencyPlant,
  idempotencyScenario,
} from '../../../scenarios/idempotency/idempotency.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 50, long: 200 })
const faults: readonly FaultKind[] = ['kill', 'pause', 'machine-crash', 'hint-loss', 'slow-disk']
const options = { faults, durationMs: 5_000, livenessMs: 120_000 }

describe('idempotency keys under faults', () => {
  it('IK-1, IK-3, IK-4: one answer and one effect per key', async () => {
    const report = await simulate({ ...options, seeds }, idempotencyScenario())
    expectClean(report)
    expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.8)
    for (const label of ['executed', 'replayed', 'in-progress', 'a takeover']) {
      expect([label, (report.reached[label] ?? 0) > seeds / 10]).toEqual([label, true])
    }
  })
})

describe('mutants are found', () => {
  const found = async (plant: IdempotencyPlant, kinds = faults): Promise<string | undefined> => {
    const run = { ...options, faults: kinds, seeds: 150 }
    return (await simulate(run, idempotencyScenario(plant))).failures[0]?.name
  }

  it('IK-4: the effect is not tied to the key', async () => {
    expect(await found({ careless: true })).toBe('twice')
  })

  it('IK-3: a late owner overwrites the answer', async () => {
    const store: IdempotencyPlant['store'] = (sound) => ({
      ...sound,
      async put(write) {
        if (write.expected === 'absent') return sound.put(write)
        const expected = (await sound.get(write.space, write.key))?.version ?? write.expected
        return sound.put({ ...write, expected })
      },
    })
    expect(await found({ store })).toBe('two-answers')
  })

  it('IK-3: progress is said to be saved before it is', async () => {
    expect(await found({ hasty: true })).toBe('forgotten')
  })

  it('answers and progress are told before they are durable', async () => {
    const violation = await found({ durability: 'relaxed' }, ['machine-crash'])
    expect(['two-answers', 'forgotten']).toContain(violation)
  })
})
