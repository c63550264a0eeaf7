/**
 * Instances of several machines come and go in a registry, under faults, and a watcher follows.
 *
 *   ghost   while a session believes in itself, nobody else has its key
 *   order   a watch never goes back to an older incarnation of a key
 *   news    in the end the watcher believes what the registry lists
 */
import type { Registry, RegistryEntry, Session } from '../../../src/core/ports/registry.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { settled } from './lease-workload.sim.ts'

const keys = ['one', 'two', 'three'] as const
const ttlMs = 2_000

interface Owner {
  readonly session: Session
  readonly machine: string
}

export function registryWorkload(world: World, open: (runtime: Runtime) => Registry): void {
  const owners = new Map<string, Owner>()
  const believed = new Map<string, RegistryEntry>()

  async function live(runtime: Runtime, registry: Registry): Promise<void> {
    const draw = (): number => runtime.random.fraction('instance')
    const { machine } = runtime.identity
    const session = await settled(world, () => registry.openSession({ ttlMs, owner: machine }))
    if (session === undefined) return
    const key = keys[Math.floor(draw() * keys.length)] ?? keys[0]
    const isMine = await settled(world, () => session.register(key, machine))
    if (isMine && !session.lost.aborted) {
      world.committed()
      world.reached('an instance was registered')
      const before = owners.get(key)
      if (before?.machine !== machine && before?.session.lost.aborted === false) {
        world.fail('ghost', `${key} is ${machine}'s while ${before.machine} believes in it`)
      }
      owners.set(key, { session, machine })
    }
    await sleep(runtime.timers, draw() * 3 * ttlMs)
    if (owners.get(key)?.session === session) owners.delete(key)
    await settled(world, () => session.close())
  }

  for (const machine of ['a', 'b', 'c']) {
    world.machine(machine).process('instance', async (runtime) => {
      // What a dead process believed is of no consequence.
      for (const [key, owner] of owners) if (owner.machine === machine) owners.delete(key)
      const registry = open(runtime)
      for (;;) {
        await live(runtime, registry)
        await sleep(runtime.timers, 100)
      }
    })
  }
  world
    .machine('watcher')
    .process('watcher', (runtime) => follow(world, open(runtime), believed), { protected: true })
  world.afterHealing('the watcher believes what is listed', async (runtime) => {
    const registry = open(runtime)
    for (let tries = 0; tries < 600; tries += 1) {
      const listed = await settled(world, () => registry.list(''))
      const isSame = listed?.every(
        ({ key, incarnation }) => believed.get(key)?.incarnation === incarnation,
      )
      if (isSame && listed?.length === believed.size && believed.size > 0) return
      await sleep(runtime.timers, 50)
    }
    world.fail('news', 'the watcher never came to believe what the registry lists')
  })
}

async function follow(
  world: World,
  registry: Registry,
  believed: Map<string, RegistryEntry>,
): Promise<void> {
  const newest = new Map<string, bigint>()
  const { signal } = new AbortController()
  for await (const news of registry.watch('', signal)) {
    if (news.kind === 'silence') {
      world.reached('a watch was cut off')
      continue
    }
    if (news.kind === 'snapshot') believed.clear()
    for (const entry of news.kind === 'snapshot' ? news.entries : news.put) {
      const { key, incarnation } = entry
      const before = newest.get(key) ?? 0n
      if (incarnation < before) world.fail('order', `${key} of ${incarnation} after ${before}`)
      newest.set(key, incarnation)
      believed.set(key, entry)
    }
    for (const key of news.kind === 'changes' ? news.gone : []) believed.delete(key)
  }
}
