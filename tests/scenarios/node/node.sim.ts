/**
 * Whole nodes under test, as users have them: three processes on machines of their own add to one number, each under a
 * lock, with the version of the record as the fence. Each stops its node in the middle of its work and makes a new
 * one; besides that, processes are killed and paused, and all else that the simulator has.
 *
 * The checkers:
 *   sum          Every addition that was confirmed is in the number, and none that did not happen.
 *   opened-twice A node opens an engine once, however many features ask for it at the same moment.
 *   used-closed  No lock of a node uses the engine after the node has closed it.
 *   left-open    A node that was stopped has closed what it opened.
 */
import { lock } from '../../../src/api/coordination.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import type { LeaseStore } from '../../../src/core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { outcomeOf } from '../../../src/index.ts'
import type { EmbeddedEngine } from '../../../src/testing/engine-models/embedded-engine.ts'
import type { Process } from '../../../src/testing/simulator/world.ts'
import type { World } from '../../../src/testing/world.ts'

export interface NodeScenarioOptions {
  /** Plants a bug: the number is written without a look at its version. */
  readonly noFence?: boolean
}

/** Additions that were confirmed, and those that may have happened. */
interface Sum {
  confirmed: number
  possible: number
}

const number = { space: 'trial', key: 'sum' } as const
const ttlMs = 1_500
const nodesPerProcess = 4

export function nodeScenario({
  noFence = false,
}: NodeScenarioOptions = {}): (world: World) => void {
  return (world) => {
    const sum: Sum = { confirmed: 0, possible: 0 }
    const store = world.embedded()
    for (const name of ['a', 'b', 'c']) {
      let nodes = 0
      const program = async (runtime: Runtime): Promise<void> => {
        while (nodes < nodesPerProcess) {
          const engine = watchedEngine(world, store)
          const node = world.node(runtime, { otherwise: engine })
          // Stopped for longer than its lock lasts, now and then: the faults alone rarely do.
          const think = async (): Promise<void> => {
            if (runtime.random.fraction('stop') < 0.05) process.pause(2 * ttlMs)
            await sleep(runtime.timers, runtime.random.fraction('think') * 100)
          }
          const working = addUntilStopped(world, node, sum, { noFence, think })
          await sleep(runtime.timers, 200 + runtime.random.fraction('life') * 1_000)
          await node.stop()
          if (engine.isOpen()) world.fail('left-open', `${name} has stopped, its engine has not`)
          await working
          nodes += 1
        }
      }
      const role = { awaited: true, mayThrow: 'misfortune' } as const
      const process: Process = world.machine(name).process('node', program, role)
    }
    world.afterHealing('sum', async (runtime) => {
      const records = await world.node(runtime).port('records')
      const found = Number((await records.get(number.space, number.key))?.value ?? 0)
      const { confirmed, possible } = sum
      if (found >= confirmed && found <= possible) return
      throw new Error(`the number is ${found}; expected ${confirmed} to ${possible}`)
    })
  }
}

async function addUntilStopped(
  world: World,
  node: HoldfastNode,
  sum: Sum,
  { noFence, think }: { readonly noFence: boolean; think(): Promise<void> },
): Promise<void> {
  const sumLock = lock(node, 'sum', { ttlMs })
  const { timers } = node.runtime
  let stopped = false
  node.signal.addEventListener('abort', () => {
    stopped = true
  })
  while (!stopped) {
    try {
      // Both ask for the engine at the same moment.
      const [held, records] = await Promise.all([sumLock.acquire('one'), node.port('records')])
      const known = await records.get(number.space, number.key)
      await think()
      const value = String(Number(known?.value ?? 0) + 1)
      const fence = noFence ? await records.get(number.space, number.key) : known
      const expected = fence?.version ?? 'absent'
      sum.possible += 1
      const version = await records.put({ ...number, value, expected }).catch((error: unknown) => {
        if (outcomeOf(error) === 'not-applied') sum.possible -= 1
        throw error
      })
      if (version === undefined) {
        sum.possible -= 1
        world.reached('an overtaken holder was refused')
      } else sum.confirmed += 1
      await held.release()
    } catch (error) {
      if (outcomeOf(error) === 'invalid') throw error
      await sleep(timers, 50)
    }
  }
}

/** The engine for one node, which tells how it is treated. */
function watchedEngine(
  world: World,
  store: EmbeddedEngine,
): EmbeddedEngine & { isOpen(): boolean } {
  let opened = 0
  let closed = false
  const watched = (leases: LeaseStore): LeaseStore => {
    const unlessClosed = <Call extends 'acquire' | 'renew' | 'release' | 'withdraw'>(
      call: Call,
    ): LeaseStore[Call] =>
      ((...args: never[]) => {
        if (closed) world.fail('used-closed', `${call} after the node had closed its engine`)
        return (leases[call] as (...args: never[]) => unknown)(...args)
      }) as LeaseStore[Call]
    return {
      ...leases,
      acquire: unlessClosed('acquire'),
      renew: unlessClosed('renew'),
      release: unlessClosed('release'),
      withdraw: unlessClosed('withdraw'),
    }
  }
  return {
    ...store,
    isOpen: () => opened > 0 && !closed,
    async open(context) {
      opened += 1
      if (opened > 1) world.fail('opened-twice', `one node opened its engine ${opened} times`)
      const stores = await store.open(context)
      return {
        ...stores,
        leases: watched(stores.leases),
        async close() {
          closed = true
          await stores.close()
        },
      }
    },
  }
}
