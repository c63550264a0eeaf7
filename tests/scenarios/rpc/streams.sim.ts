/**
 * Streams under faults: callers send numbered items up, or up and down again, while servers are killed and connections
 * break. Each reader checks that it gets 0, 1, 2, … and that an iteration which ends without an error had all of them.
 */
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { rpcClient } from '../../../src/features/services/rpc/client.ts'
import { rpcServer } from '../../../src/features/services/rpc/server.ts'
import { procedure, service } from '../../../src/features/services/rpc/service.ts'
import { streamOf } from '../../../src/features/services/rpc/streaming/stream-schema.ts'
import type { Scenario } from '../../../src/testing/simulator/simulate.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { changingSource, endpointAt, plainRetry, rotation } from './fixture.sim.ts'

interface Item {
  readonly index: number
  readonly pad: string
}

const input = streamOf<Item>()
const pipes = service('pipes', {
  procedures: {
    upload: procedure<AsyncIterable<Item>, void>({ input, idempotent: true }),
    echo: procedure({ input, output: input }),
  },
})
const servers = ['s1', 's2']
const itemCount = 6
const keepalive = { intervalMs: 1_000, timeoutMs: 1_000 }

export function brokenStreams(): Scenario {
  return (world) => {
    const begun = new Set<string>()
    const outcomes = new Map<string, string>()
    for (const name of servers) {
      world.machine(name).process(name, async (runtime) => {
        const server = await rpcServer(runtime, { address: `${name}:7000`, keepalive })
        const handle = (items: AsyncIterable<Item>, { id }: { id: string }) => {
          begun.add(id)
          return checked(world, items)
        }
        server.serve(pipes, { echo: handle, upload: (items, call) => readAll(handle(items, call)) })
        await new Promise(() => {})
      })
    }
    for (const name of ['upload', 'echo'] as const) {
      world.client(name, async (runtime) => {
        await using client = rpcClient(runtime, pipes, {
          source: changingSource(servers.map((server) => endpointAt(`${server}:7000`))),
          balancer: rotation(),
          timeoutMs: 5_000,
          retry: plainRetry(2, 50),
          keepalive,
        })
        for (let round = 0; round < 8; round++) {
          const id = `${name} ${round}`
          outcomes.set(id, 'pending')
          const call = client[name](numbered(runtime), { id }).then(async (items) => {
            if (items) await readAll(checked(world, items))
          })
          outcomes.set(id, await call.then(() => 'ok', outcomeOf))
          await sleep(runtime.timers, 200)
        }
      })
    }
    world.afterHealing('each stream has ended as its caller was told', async (runtime) => {
      await sleep(runtime.timers, 20_000)
      for (const [id, outcome] of outcomes) {
        if (outcome === 'pending') world.fail('a stream never ended', id)
        if (outcome === 'not-applied' && begun.has(id)) {
          world.fail('executed, yet reported not-applied', id)
        }
        world.reached(outcome)
      }
    })
  }
}

/** A few items are larger than the window. */
async function* numbered({ timers, random }: Runtime): AsyncGenerator<Item> {
  for (let index = 0; index < itemCount; index++) {
    const randomFraction = random.fraction('workload')
    yield { index, pad: randomFraction < 0.02 ? 'x'.repeat(150_000) : '' }
    await sleep(timers, randomFraction * 400)
  }
}

async function* checked(world: World, items: AsyncIterable<Item>): AsyncGenerator<Item> {
  let read = 0
  try {
    for await (const item of items) {
      if (item.index !== read) world.fail('an item is out of order', `${item.index} for ${read}`)
      read += 1
      yield item
    }
  } catch (error) {
    if (read > 0) world.reached('broken after some items')
    throw error
  }
  if (read !== itemCount) world.fail('a part passed for the whole', `${read} of ${itemCount}`)
}

async function readAll(items: AsyncIterable<Item>): Promise<void> {
  for await (const _ of items);
}
