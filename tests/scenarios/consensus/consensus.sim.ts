/**
 * Whole processes run a replicated counter and a consensus under faults, while one member is replaced by another. The
 * counter takes a snapshot every ten entries.
 *
 * The checkers:
 *   linearizable  The counter's history, in which a command that is repeated under its id is one call.
 *   agreement     All who propose a key get the same value.
 *   progress      After healing, the change of members ends, and each member can write.
 */
import { consensus, type raft, stateMachine } from '../../../src/api/coordination.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { SimulateOptions } from '../../../src/testing/simulator/world.ts'
import { linearizable } from '../../../src/testing/verification/checker.ts'
import {
  type CounterInput,
  type CounterOutput,
  counter,
} from '../../../src/testing/verification/models/counter.ts'
import type { Scenario, World } from '../../../src/testing/world.ts'

const endMs = 10_000
const successors = ['b', 'c', 'd']

export const consensusOptions: SimulateOptions = {
  faults: [
    'kill',
    'pause',
    'machine-crash',
    'torn-write',
    'partition',
    'one-way-partition',
    'stream-break',
    'slow-network',
    'slow-disk',
  ],
  durationMs: endMs,
  livenessMs: 180_000,
}

export function consensusScenario(protocolOf: typeof raft): Scenario {
  const protocol = protocolOf({ members: ['a', 'b', 'c'], folder: '/data', timeoutMs: 2_000 })
  return (world) => {
    const chosen = new Map<string, string>()
    const finished = new Set<string>()
    world.check(linearizable(counter()))
    for (const name of ['a', ...successors]) {
      world.process(name, async (node) => {
        const { timers, random, tasks } = node.runtime
        const total = counterOf(world, node, protocol)
        const tender = name === 'd' ? undefined : consensus<string>(node, 'tender', { protocol })
        async function propose(): Promise<void> {
          const key = `${Math.floor(world.nowMs() / 500)}`
          const winner = await tender?.propose(key, name)
          if (winner === undefined) return
          if (winner !== (chosen.get(key) ?? winner))
            world.fail('agreement', `${key} has two values`)
          if (winner !== name) world.reached('another value won')
          chosen.set(key, winner)
        }
        await node.start()
        for (const act of [total.add, total.addById, total.read, propose]) {
          tasks.spawn(act.name, async () => {
            while (world.nowMs() < endMs) {
              await succeeds(world, act())
              await sleep(timers, random.fraction('rest') * 1_000)
            }
          })
        }
        const until = (moment: number) => sleep(timers, Math.max(0, moment - world.nowMs()))
        await until(endMs / 2)
        while (name === 'b' && !(await succeeds(world, total.changeMembers(successors))))
          await sleep(timers, 100)
        await until(endMs)
        while (name !== 'a' && !(await succeeds(world, total.add()))) await sleep(timers, 100)
        finished.add(name)
        while (finished.size < 4) await sleep(timers, 200)
        world.reached('progress')
      })
    }
  }
}

function counterOf(world: World, node: HoldfastNode, protocol: ReturnType<typeof raft>) {
  const history = world.history<CounterInput, CounterOutput>()
  const probe = { ...node.runtime.probe, chance: (label: string) => label === 'early-snapshots' }
  const machine = stateMachine({ ...node, runtime: { ...node.runtime, probe } }, 'total', {
    protocol,
    initial: { total: 0 },
    apply: (state, _: 'add') => ++state.total,
  })
  const add = { type: 'add', amount: 1n } as const
  return {
    changeMembers: machine.changeMembers,
    add: () => history.record(add, () => machine.run('add').then(BigInt)),
    read: () => history.record({ type: 'read' }, () => machine.read(({ total }) => BigInt(total))),
    async addById() {
      const id = node.runtime.random.id('command')
      const call = history.call(add)
      const first = await machine.run('add', { id }).catch(outcomeOf)
      if (first === 'not-applied') return call.failed()
      call.returned(BigInt(await machine.run('add', { id })))
      world.reached('repeated')
    },
  }
}

async function succeeds(world: World, call: Promise<unknown>): Promise<boolean> {
  try {
    await call
    return true
  } catch (error) {
    if (outcomeOf(error) === 'invalid') throw error
    world.reached(outcomeOf(error))
    return false
  }
}
