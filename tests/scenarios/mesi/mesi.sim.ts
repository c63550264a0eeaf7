/**
 * Whole processes read and write a coherent cache with room for fewer keys than they use, under faults.
 *
 * The checkers:
 *   linearizable  Each key is a register that may lose its value. A lost value does not come back.
 *   progress      After healing, each process can write.
 */

import { cache, lru } from '../../../src/api/data.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { rethrowInvalid } from '../../../src/features/caches/shared-tier.ts'
import type { SimulateOptions } from '../../../src/testing/simulator/world.ts'
import { linearizable } from '../../../src/testing/verification/checker.ts'
import type { Model } from '../../../src/testing/verification/linearizability/model.ts'
import type { World } from '../../../src/testing/world.ts'

const endMs = 5_000
const miss = 0

export const mesiOptions: SimulateOptions = {
  faults: [
    'kill',
    'pause',
    'machine-crash',
    'partition',
    'one-way-partition',
    'stream-break',
    'slow-network',
    'wall-clock-step',
  ],
  durationMs: endMs,
  livenessMs: 120_000,
}

interface Access {
  readonly key: string
  readonly writes?: number
}

const lossyRegisters: Model<number, Access, number> = {
  name: 'lossy registers',
  initial: miss,
  step: (state, { writes }, read = state) =>
    writes ?? (read === state || read === miss ? read : undefined),
  equal: Object.is,
  hash: (state) => state,
  partition: ({ key }) => key,
}

export function mesiScenario(world: World): void {
  const history = world.history<Access, number>()
  let values = 0
  world.check(linearizable(lossyRegisters))
  for (const name of ['a', 'b', 'c']) {
    world.process(name, async (node) => {
      const { timers, random } = node.runtime
      const prices = cache<number>(node, 'prices', {
        coherence: 'mesi',
        near: lru({ entriesMax: 2 }),
        freshMs: 3_600_000,
        ttlMs: 600,
        timeoutMs: 400,
      })
      function set(key: string): Promise<number> {
        const writes = ++values
        return history.record({ key, writes }, () => prices.set(key, writes).then(() => writes))
      }
      async function get(key: string): Promise<void> {
        const read = await history.record({ key }, async () => (await prices.get(key)) ?? miss)
        world.reached(read === miss ? 'miss' : 'hit')
      }
      async function work(key: string, restMs: number): Promise<void> {
        while (world.nowMs() < endMs) {
          await (random.fraction('act') < 0.15 ? set(key) : get(key)).catch(rethrowInvalid)
          await sleep(timers, random.fraction('rest') * restMs)
        }
      }
      await Promise.all([work('x', 100), work('x', 300), work('y', 200), work('z', 1_500)])
      while (!(await set('x').catch(rethrowInvalid))) await sleep(timers, 100)
      world.reached('progress')
    })
  }
}

/** The same, with nodes that are stopped and replaced all the time, so that faults hit handovers of the directory. */
export function mesiDeploys(world: World): void {
  const history = world.history<Access, number>()
  let values = 0
  world.check(linearizable(lossyRegisters))
  const observe = [
    {
      event(name: string, { lines }: Readonly<Record<string, unknown>> = {}) {
        if (name === 'cacheDirectoryBegan') world.reached(lines === 0 ? 'empty' : 'inherited')
      },
    },
  ]
  for (const name of ['a', 'b', 'c']) {
    world.process(name, async ({ runtime }) => {
      const { timers, random } = runtime
      while (world.nowMs() < endMs) {
        const node = world.node(runtime, { process: name, observe })
        const prices = cache<number>(node, 'prices', {
          coherence: 'mesi',
          freshMs: 3_600_000,
          ttlMs: 600,
          timeoutMs: 400,
        })
        for (let turns = 5 + 25 * random.fraction('turns'); turns > 0; turns--) {
          const key = random.fraction('key') < 0.7 ? 'x' : 'y'
          const writes = ++values
          await (random.fraction('act') < 0.25
            ? history.record({ key, writes }, () => prices.set(key, writes).then(() => writes))
            : history.record({ key }, async () => (await prices.get(key)) ?? miss)
          ).catch(rethrowInvalid)
          await sleep(timers, random.fraction('rest') * 60)
        }
        await node.stop({ drainMs: 1_000 })
      }
    })
  }
}
