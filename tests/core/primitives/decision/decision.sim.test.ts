import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import { encodeDocument } from '../../../../src/core/primitives/decision/decision-document.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import type { SimulationReport } from '../../../../src/testing/simulator/world.ts'
import { type DecisionPlant, decisionScenario } from '../../../scenarios/decision/decision.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 30, long: 150 })
const faults: readonly FaultKind[] = [
  'kill',
  'pause',
  'machine-crash',
  'hint-loss',
  'slow-disk',
  'wall-clock-step',
]
const options = { faults, durationMs: 5_000, livenessMs: 120_000 }
const share = 0.2

describe('the decision kernel under faults', () => {
  it('G-1, G-4, G-5: one outcome, no state lost, no save of an old epoch', async () => {
    const report = await simulate({ ...options, seeds }, decisionScenario({ share }))
    expectClean(report)
    expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.8)
    expect(report.reached['a late owner was refused'] ?? 0).toBeGreaterThan(seeds / 4)
    expect(report.reached['a takeover'] ?? 0).toBeGreaterThan(seeds / 2)
    expect(report.reached['an owner decided'] ?? 0).toBeGreaterThan(seeds / 2)
    expect(report.reached['what followed was done'] ?? 0).toBeGreaterThan(seeds / 4)
  })
})

describe('mutants are found', () => {
  const violations = ['two-outcomes', 'lost-state', 'reopened', 'stale-save']
  const found = (plant: DecisionPlant): Promise<SimulationReport> =>
    simulate({ ...options, seeds: 200 }, decisionScenario(plant))

  it('a late decision overwrites the first one', async () => {
    const decisions: DecisionPlant['decisions'] = (sound, records) => ({
      ...sound,
      async decide(key, outcome) {
        const expected = (await records.get('decision', key))?.version ?? 'absent'
        const late = {
          format: 2,
          status: 'settled',
          epoch: 0,
          stamp: 'late',
          requests: [],
        } as const
        const document = { ...late, outcome, state: null }
        await records.put({ space: 'decision', key, expected, value: encodeDocument(document) })
        return { outcome, won: true }
      },
    })
    const [failure] = (await found({ share, decisions })).failures
    expect(['two-outcomes', 'lost-request']).toContain(failure?.name)
  })

  it('a save that does not look at the epoch', async () => {
    const store = (sound: RecordStore): RecordStore => ({
      ...sound,
      async put(write) {
        if (typeof write.expected !== 'bigint' || !write.value?.includes('"status":"open"')) {
          return sound.put(write)
        }
        const current = await sound.get(write.space, write.key)
        return sound.put({ ...write, expected: current?.version ?? 'absent' })
      },
    })
    const [failure] = (await found({ share, store })).failures
    expect([...violations, 'lost-request']).toContain(failure?.name)
  })

  it('what is told is not yet durable', async () => {
    const [failure] = (await found({ share, durability: 'relaxed' })).failures
    expect(violations).toContain(failure?.name)
  })
})
