/**
 * The machines of a keyspace are replaced one at a time, by new ones with empty disks and other addresses, while the network
 * is too slow for a copy to be filled at once. The operator goes on after `node.start()` has returned (`started`), or as
 * soon as the others have heard of the new member (`hasty`). No confirmed key may be lost.
 */
import { type Keyspace, keyspace } from '../../../src/api/data.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { Scenario, World } from '../../../src/testing/world.ts'

const members = ['a', 'b']
const keys = Array.from({ length: 12 }, (_, index) => `key-${index}`)
/** Each is a page of its own. */
const value = 'v'.repeat(262_000)

function documentsOf(node: HoldfastNode): Keyspace<string> {
  return keyspace<string>(node, 'documents', {
    members,
    copies: 2,
    folder: '/data',
    consistency: 'linearizable',
    timeoutMs: 30_000,
  })
}

function startMachine(world: World, name: string, generation: number) {
  const state = { isStarted: false, shallStop: false, hasStopped: false }
  const process = world.machine(`${name}-${generation}`).process('node', async (runtime) => {
    const node = world.node(slowed(runtime), { process: name })
    documentsOf(node)
    void node.start().then(() => {
      state.isStarted = true
    })
    while (!state.shallStop) await sleep(runtime.timers, 20)
    await node.stop()
    state.hasStopped = true
  })
  return Object.assign(state, { process })
}

/** What a stream receives arrives 100 ms later, in order. */
function slowed(runtime: Runtime): Runtime {
  const { network, timers } = runtime
  const listen: typeof network.listen = (address, accept, options) =>
    network.listen(
      address,
      (stream) => {
        const receive = stream.receive.bind(stream)
        stream.receive = (to) =>
          receive({ ...to, data: (bytes) => void timers.schedule(100, () => to.data(bytes)) })
        accept(stream)
      },
      options,
    )
  return { ...runtime, network: { ...network, listen } }
}

export function replacementScenario(operator: 'started' | 'hasty'): Scenario {
  return (world) => {
    world.embedded()
    world.client('operator', async (runtime) => {
      async function until(holds: () => boolean): Promise<void> {
        while (!holds()) await sleep(runtime.timers, 10)
      }
      const first = members.map((name) => ({ name, machine: startMachine(world, name, 1) }))
      await until(() => first.every(({ machine }) => machine.isStarted))
      const node = world.node(runtime)
      const documents = documentsOf(node)
      for (const key of keys) await documents.set(key, value)
      for (const { name, machine } of first) {
        // A crash leaves no time to hand anything over.
        if (operator === 'started') machine.process.kill()
        else {
          machine.shallStop = true
          await until(() => machine.hasStopped)
        }
        const successor = startMachine(world, name, 2)
        if (operator === 'started') await until(() => successor.isStarted)
        else await sleep(runtime.timers, 600)
      }
      for (const key of keys)
        if ((await documents.get(key)) !== value) world.fail('lost', `${key} is gone`)
      await node.stop()
      world.reached('the end')
    })
  }
}
