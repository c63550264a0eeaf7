/**
 * The scenario of the hash table, with whole processes. They write and read through partitions, pauses and loss.
 * One is killed: a confirmed write has two copies or more, and is promised to outlive no more than that.
 *
 *   phantom   no read gives what was not written to its key
 *   lost      after healing, each confirmed value is found
 *   diverged  after healing, all read the same from the key that all have written
 */

import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { type Dht, dht } from '../../../src/features/peer-to-peer/hash-table/dht.ts'
import type { SimulateOptions } from '../../../src/testing/simulator/world.ts'
import type { World } from '../../../src/testing/world.ts'

export const hashTableOptions: SimulateOptions = {
  faults: [
    'pause',
    'partition',
    'one-way-partition',
    'datagram-loss',
    'datagram-disorder',
    'wall-clock-step',
  ],
  durationMs: 8_000,
  livenessMs: 300_000,
}

const names = ['a', 'b', 'c', 'd', 'e']

export function hashTableScenario(world: World): void {
  const confirmed: string[] = []
  const lastReads: (string | undefined)[] = []
  let started = 0
  let isSettled = false

  async function use(table: Dht<string>, key: string): Promise<void> {
    await table.set('shared', key)
    await table.set(key, key)
    confirmed.push(key)
    world.committed()
    const earlier = confirmed[confirmed.length >> 1] as string
    const found = await table.get(earlier)
    if (found !== undefined && found !== earlier) world.fail('phantom', `${earlier} is ${found}`)
  }

  const [victim] = names.map((name, index) => {
    return world.machine(name).process(
      'node',
      async (runtime) => {
        const node = world.node(runtime, { process: name, listen: `${name}:0`, tls: false })
        const table = dht<string>(node, 'table', { copies: 3 })
        await node.start()
        started += 1
        for (let round = 0; !isSettled; round++) {
          await sleep(runtime.timers, 1_000)
          // A process that knows of no others is content with one copy, so the victim does not write.
          if (started < names.length || round >= 8 || index === 0) continue
          await use(table, `${name}-${round}`).catch((error: unknown) => {
            if (!isHoldfastError(error) || error.outcome === 'invalid') throw error
            world.reached('too few answered')
          })
        }
        for (const key of confirmed) {
          if ((await table.get(key)) !== key) world.fail('lost', `${name} does not find ${key}`)
        }
        lastReads.push(await table.get('shared'))
        await new Promise<never>(() => {})
      },
      { mayThrow: 'misfortune' },
    )
  })
  world.client('killer', async ({ timers, random }) => {
    await sleep(timers, 2_000 + 6_000 * random.fraction('kill'))
    victim?.kill()
    await sleep(timers, 1_000)
    victim?.restart()
  })
  world.afterHealing('all have read', async ({ timers }) => {
    await sleep(timers, 30_000)
    isSettled = true
    while (lastReads.length < names.length) await sleep(timers, 500)
    if (new Set(lastReads).size > 1) world.fail('diverged', lastReads.join())
  })
}
