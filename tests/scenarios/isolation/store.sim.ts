/**
 * The scenario of the transactional store: clients in two processes read and append to a few lists, and roll some
 * transactions back, under faults. The isolation checker reads what they saw, and what a last recovery finds.
 */

import { type ConcurrencyControl, transactionalStore } from '../../../src/api/transactions.ts'
import { isHoldfastError, refuse } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import {
  type IsolationLevel,
  isolated,
  type ListStep,
} from '../../../src/testing/verification/isolation/index.ts'
import type { Scenario, World } from '../../../src/testing/world.ts'
import { untilSuccess } from '../retries.sim.ts'

export const storeFaultsMs = 1_500
const keys = ['a', 'b', 'c', 'd', 'e']
/** The second process is there to make the memory of the first out of date. */
const processes = [
  { name: 'busy', clients: 4, pauseMs: 40 },
  { name: 'rare', clients: 1, pauseMs: 600 },
]

export function storeScenario(
  control: ConcurrencyControl,
  level: IsolationLevel = 'strict-serializable',
): Scenario {
  return (world) => {
    let appended = 0
    async function client(node: HoldfastNode, pauseMs: number): Promise<void> {
      const roll = (sides: number): number =>
        Math.floor(node.runtime.random.fraction('workload') * sides)
      do {
        await sleep(node.runtime.timers, roll(pauseMs))
        const steps = Array.from({ length: 1 + roll(4) }, (): ListStep => {
          const key = keys[roll(keys.length)] ?? ''
          appended += 1
          return roll(3) === 0
            ? { kind: 'append', key, value: appended }
            : { kind: 'read', key, value: null }
        })
        await transact(world, node, control, steps, roll(10) === 0).catch((error: unknown) => {
          if (!isHoldfastError(error) || error.outcome === 'invalid') throw error
          world.reached(error.code)
        })
      } while (world.nowMs() < storeFaultsMs)
    }
    for (const { name, clients, pauseMs } of processes) {
      world.process(name, async (node) => {
        await Promise.all(Array.from({ length: clients }, () => client(node, pauseMs)))
      })
    }
    world.afterHealing('recovery', async (runtime) => {
      const node = world.node(runtime)
      const steps = keys.map((key): ListStep => ({ kind: 'read', key, value: null }))
      await untilSuccess(runtime, () => transact(world, node, control, steps, false))
      await node.stop()
    })
    world.check(isolated('list-append', { level }))
  }
}

function transact(
  world: World,
  node: HoldfastNode,
  control: ConcurrencyControl,
  steps: readonly ListStep[],
  rollsBack: boolean,
): Promise<unknown> {
  const { timers, random } = node.runtime
  const lists = transactionalStore<readonly number[]>(node, 'lists', { control })
  let attempts = 0
  return world.history().record({ steps }, () =>
    lists.run(async (tx) => {
      attempts += 1
      if (attempts === 2) world.reached('a conflict')
      const seen: ListStep[] = []
      for (const step of steps) {
        const list = (await tx.get(step.key as string)) ?? []
        if (step.kind === 'append')
          await tx.set(step.key as string, [...list, step.value as number])
        seen.push(step.kind === 'read' ? { ...step, value: list } : step)
        await sleep(timers, random.fraction('think') * 30)
      }
      return rollsBack ? refuse('changed my mind') : { steps: seen }
    }),
  )
}
