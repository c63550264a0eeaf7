/**
 * Whole processes call a linearizable and a causal keyspace while they, their disks, the network and the registry fail.
 * With even seeds the fourth process is a member, too, and the keys are sharded.
 */
import { type Keyspace, keyspace } from '../../../src/api/data.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import {
  checkConvergence,
  type Replica,
} from '../../../src/testing/verification/checks/convergence.ts'
import type { World } from '../../../src/testing/world.ts'
import {
  causalViolation,
  linearizabilityViolation,
  type RecordedCall,
  recordCall,
} from './checkers.sim.ts'

const names = ['a', 'b', 'c', 'd']
const keys = ['x', 'y', 'z']
const levels = ['linearizable', 'causal'] as const
const endMs = 4_000

export function keyspaceScenario(world: World): void {
  const members = names.slice(0, world.seed % 2 === 0 ? 4 : 3)
  const calls = { linearizable: [] as RecordedCall[], causal: [] as RecordedCall[] }
  const finals: Replica[] = []
  let isSettled = false
  let moments = 0

  async function work(
    { runtime }: HoldfastNode,
    space: Keyspace<string>,
    level: keyof typeof calls,
  ) {
    const { random, timers, identity } = runtime
    const call = (key: string, value?: string | null) =>
      recordCall(
        calls[level],
        () => ++moments,
        { process: identity.incarnation, key, value },
        () => {
          if (value === undefined) return space.get(key)
          return value === null ? space.delete(key) : space.set(key, value)
        },
      )
    while (world.nowMs() < endMs) {
      const choice = random.fraction('call')
      const value = choice < 0.1 && level === 'linearizable' ? null : `v${++moments}`
      const key = keys[Math.floor(random.fraction('key') * keys.length)] as string
      const { status } = await call(key, choice < 0.5 ? value : undefined)
      world.reached(`${level} ${status}`)
      await sleep(timers, random.fraction('rest') * 400)
    }
    while (!isSettled) await sleep(timers, 500)
    const holds: string[] = []
    for (const key of keys) {
      holds.push(`${level} ${key}=${await space.get(key, { consistency: 'eventual' })}`)
      if ((await call(key)).status !== 'ok') world.fail('unavailable', `${key} after healing`)
    }
    return holds
  }

  for (const name of names) {
    world.process(name, async (node) => {
      const options = { members, copies: 3, folder: '/data', timeoutMs: 600 }
      const spaceOf = (level: keyof typeof calls) =>
        keyspace<string>(node, level, { ...options, consistency: level })
      levels.forEach(spaceOf)
      await node.start()
      keepRunning(node)
      node.runtime.tasks.spawn('calls', async () => {
        const holds = await Promise.all(levels.map((level) => work(node, spaceOf(level), level)))
        finals.push({ name, holds: holds.flat() })
      })
      await sleep(node.runtime.timers, Math.max(0, endMs - world.nowMs()))
    })
  }
  world.afterHealing('consistency', async ({ timers }) => {
    await sleep(timers, 20_000)
    isSettled = true
    while (finals.length < names.length) await sleep(timers, 500)
    const violation =
      linearizabilityViolation(calls.linearizable) ??
      causalViolation(calls.causal) ??
      checkConvergence(finals).findings[0]?.words
    if (violation !== undefined) world.fail('consistency', violation)
  })
}

/** A process of the world ends with its program, unless a part of it runs by itself. */
export function keepRunning(node: HoldfastNode): void {
  const stop = async (): Promise<void> => {}
  const part = { role: 'source', signal: node.signal, stop, [Symbol.asyncDispose]: stop } as const
  node.part('scenario', 'member', {}, () => part)
}
