import { describe, expect, it } from 'vitest'
import type { Runtime } from '../../../../src/api/runtime.ts'
import { simulate, simulationTestWith } from '../../../../src/api/testing.ts'
import type { Held } from '../../../../src/features/coordination/lock/held.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import type { SimulationReport } from '../../../../src/testing/simulator/world.ts'
import {
  type AcquireAll,
  type LockScenarioOptions,
  lockScenario,
} from '../../../scenarios/lock/lock.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

// The project's timeout allows for a low priority.
const simulationTest = simulationTestWith((name, _, body) => it(name, body))
const faults: readonly FaultKind[] = ['kill', 'pause', 'machine-crash', 'hint-loss', 'slow-disk']
const options = { faults, durationMs: 3_000, livenessMs: 60_000 }

simulationTest(
  'LK-1, LK-7, LK-10: no overlap, no money lost, no deadlock',
  {
    ...options,
    seeds: seedBudget({ short: 50, long: 150 }),
    reachedMin: { 'an old token was refused at writing': 0.001 },
  },
  lockScenario(),
)

describe('mutants are found', () => {
  const found = async (plant: LockScenarioOptions): Promise<SimulationReport> =>
    simulate({ ...options, seeds: 100, failuresMax: 1 }, lockScenario(plant))

  it('locks taken in the order they are named', async () => {
    const inOrderNamed: AcquireAll = async (accounts, keys) => {
      const held = new Map<string, Held>()
      for (const key of keys) held.set(key, await accounts.acquire(key))
      return setOf(held)
    }
    const { failures } = await found({ acquireAll: inOrderNamed })
    expect(failures[0]?.name).toBe('no-progress')
  })

  it('two flows of one process share a lock by accident', async () => {
    const heldBy = new WeakMap<Runtime, Map<string, Held>>()
    const sharing: AcquireAll = async (accounts, keys, runtime) => {
      const all = new Map<string, Held>()
      const held = heldBy.get(runtime) ?? new Map<string, Held>()
      heldBy.set(runtime, held)
      for (const key of Array.from(keys).sort()) {
        const outer = held.get(key)
        const taken = outer?.isHeld() ? outer.reenter() : await accounts.acquire(key)
        held.set(key, taken)
        all.set(key, taken)
      }
      return setOf(all)
    }
    const { failures } = await found({ acquireAll: sharing })
    expect(['two-flows', 'money']).toContain(failures[0]?.name)
  })

  it('accounts without a fence', async () => {
    expect((await found({ noFence: true })).failures[0]?.name).toBe('money')
  })
})

function setOf(held: ReadonlyMap<string, Held>): Awaited<ReturnType<AcquireAll>> {
  return {
    held,
    async release() {
      await Promise.all(Array.from(held.values(), (one) => one[Symbol.asyncDispose]()))
      return true
    },
  }
}
