import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type {
  Checkpoint,
  Checkpoints,
} from '../../../../src/core/primitives/checkpoint/checkpoint.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import type { SimulationReport } from '../../../../src/testing/simulator/world.ts'
import {
  type PositionScenarioOptions,
  positionScenario,
} from '../../../scenarios/checkpoint/checkpoint.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 60, long: 300 })
const faults: readonly FaultKind[] = ['kill', 'pause', 'machine-crash', 'hint-loss', 'slow-disk']
const options = { faults, durationMs: 2_000, livenessMs: 120_000 }

it('G-6: an effect may be repeated, and is never skipped', async () => {
  const report = await simulate({ ...options, seeds }, positionScenario())
  expectClean(report)
  expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.5)
  expect(report.reached['an effect was repeated'] ?? 0).toBeGreaterThan(seeds / 10)
  expect(report.reached['an old owner was refused'] ?? 0).toBeGreaterThan(seeds / 10)
  expect(report.reached['seen half way'] ?? 0).toBeGreaterThan(seeds / 2)
})

describe('mutants are found', () => {
  const found = async (plant: PositionScenarioOptions): Promise<SimulationReport> =>
    simulate({ ...options, seeds: 100, failuresMax: 1 }, positionScenario(plant))

  it('the checkpoint moves before the effect is durable', async () => {
    expect((await found({ finishFirst: true })).failures[0]?.name).toBe('skipped')
  })

  it('the checkpoint moves whoever owns it', async () => {
    const careless = (position: Checkpoint, all: Checkpoints): Checkpoint => ({
      ...position,
      name: position.name,
      get value() {
        return position.value
      },
      generation: position.generation,
      advance: async (to) => (await all.open(position.name)).advance(to),
    })
    expect((await found({ position: careless })).failures[0]?.name).toBe('two-owners')
  })
  it('an advance returns before it is durable', async () => {
    expect((await found({ durability: 'relaxed' })).failures[0]?.name).toBe('went-back')
  })
})
