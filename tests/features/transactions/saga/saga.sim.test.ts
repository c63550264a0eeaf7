import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { OutcomeUnknownError, refuse } from '../../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import { effectMarker } from '../../../../src/features/transactions/participant/batch-marker.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import {
  choreographyFaults,
  choreographyScenario,
} from '../../../scenarios/saga/choreography.sim.ts'
import { faultsMs, type SagaPlant, sagaScenario } from '../../../scenarios/saga/saga.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 60, long: 300 })
const options = { faults: 'all', durationMs: faultsMs, livenessMs: 20_000_000 } as const

describe('sagas under faults', () => {
  it('SG-1, SG-2, SG-6: money is conserved, nothing is left reserved, every saga ends', async () => {
    const report = await simulate({ ...options, seeds }, sagaScenario())
    expectClean(report)
    expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.8)
    expect(report.reached.committed ?? 0).toBeGreaterThan(seeds / 2)
    expect(report.reached['rolled-back'] ?? 0).toBeGreaterThan(seeds / 2)
    expect(report.reached['a step failed halfway'] ?? 0).toBeGreaterThan(seeds / 2)
    // One seed in a hundred gets there; the mutant below shows that it is checked.
    if (seeds < 300) return
    expect(report.reached['a tombstone refused an original'] ?? 0).toBeGreaterThan(0)
  })

  it('SG-4, SG-6: the same with parallel branches, a nested saga, a timeout and operators', async () => {
    const some = seedBudget({ short: 25, long: 100 })
    const report = await simulate({ ...options, seeds: some }, sagaScenario({ branches: true }))
    expectClean(report)
    for (const end of ['committed', 'rolled-back', 'timeout', 'mixed']) {
      expect(report.reached[end] ?? 0, end).toBeGreaterThan(0)
    }
  })

  it('SG-8: each choreography ends as its events say, also where a service forgets it', async () => {
    const some = seedBudget({ short: 5, long: 25 })
    const report = await simulate(
      { ...options, faults: choreographyFaults, seeds: some },
      choreographyScenario(),
    )
    expectClean(report)
    expect(Object.keys(report.reached)).toEqual(
      expect.arrayContaining(['committed', 'rolled-back']),
    )
  })
})

describe('mutants are found', () => {
  const found = async (
    plant: SagaPlant,
    kinds: readonly FaultKind[] | 'all' = 'all',
  ): Promise<string | undefined> => {
    const report = await simulate({ ...options, faults: kinds, seeds: 300 }, sagaScenario(plant))
    return report.failures[0]?.name
  }

  it('SG-2: the step whose outcome is unknown is forgotten', async () => {
    const call: SagaPlant['call'] = async (work) => {
      try {
        return await work()
      } catch (error) {
        if (error instanceof OutcomeUnknownError) throw refuse('surely it failed')
        throw error
      }
    }
    expect(await found({ call })).toBe('orphan')
  })

  it('SG-2: a late original is accepted after its compensation', async () => {
    const participant: SagaPlant['participant'] = (sound, db) => ({
      ...sound,
      async undo(id, statements) {
        const note = await effectMarker(db, { scope: scopeOf(id), id }).read()
        if (note === undefined) return { status: 'undone', was: 'nothing' } // and no tombstone
        return sound.undo(id, statements)
      },
    })
    expect(await found({ participant })).toBe('orphan')
  })

  it('SG-1: what is told is not yet durable', async () => {
    expect(['lost-saga', 'orphan', 'two-outcomes']).toContain(
      await found({ durability: 'relaxed' }),
    )
  })

  it('SG-6: nobody looks at the epoch', async () => {
    const store = (sound: RecordStore): RecordStore => ({
      ...sound,
      async put(write) {
        if (typeof write.expected !== 'bigint') return sound.put(write)
        const current = await sound.get(write.space, write.key)
        return sound.put({ ...write, expected: current?.version ?? 'absent' })
      },
    })
    const kinds = ['pause', 'kill', 'wall-clock-step'] as const
    expect(['two-outcomes', 'ignored-cancel', 'missing', 'orphan', 'conservation']).toContain(
      await found({ store }, kinds),
    )
  })
})

function scopeOf(id: string): string {
  return id.includes('reserve') || id.includes('ship') ? 'stock' : 'bank'
}
