/**
 * Every interleaving of two readers and two writers around the real cache and store. A step is one call of the store or of
 * the database. Orders that differ only in neighbouring steps on different systems, or in who is called first, count once.
 */
import { expect, it } from 'vitest'
import type { CacheStore } from '../../../src/core/ports/data/cache-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { lru } from '../../../src/features/caches/eviction.ts'
import { type NodeFixture, withNode } from '../../../src/testing/with-node.ts'

type System = 'store' | 'database'
type Step = (system: System) => Promise<void>
type Protocol = (
  node: HoldfastNode,
  step: Step,
  rows: Map<string, number>,
) => {
  get(key: string): Promise<number | undefined>
  set(key: string, value: number): Promise<void>
}
const freshMs = 86_400_000

const withLeases: Protocol = (node, step, rows) =>
  cache<number>(node, 'rows', {
    freshMs,
    near: lru({ entriesMax: 10 }),
    load: (key) => step('database').then(() => rows.get(key) ?? 0),
    save: (key, value) => step('database').then(() => void rows.set(key, value)),
  })

const cacheAside: Protocol = (node, step, rows) => {
  const copies = cache<number>(node, 'rows', { freshMs })
  return {
    async get(key) {
      const hit = await step('store').then(() => copies.get(key))
      if (hit !== undefined) return hit
      const value = await step('database').then(() => rows.get(key) ?? 0)
      await step('store').then(() => copies.set(key, value))
      return value
    },
    async set(key, value) {
      await step('database').then(() => rows.set(key, value))
      await copies.delete(key)
    },
  }
}

/** A process that halts before each step. A look is no step of its own: the claim after it sees what it would. */
function actorOf(
  { another }: NodeFixture,
  real: CacheStore,
  protocol: Protocol,
  rows: Map<string, number>,
) {
  let halted: (() => void) | undefined
  let resume = (): void => {}
  const step: Step = async (system) => {
    if (!halted) return
    actor.next = system
    halted()
    await new Promise<void>((resolve) => {
      resume = resolve
    })
  }
  const store: CacheStore = {
    ...real,
    read: (space, key, claim) =>
      claim ? step('store').then(() => real.read(space, key, claim)) : real.read(space, key),
    fill: (...values) => step('store').then(() => real.fill(...values)),
    drop: (...values) => step('store').then(() => real.drop(...values)),
  }
  const open = async () => ({ cache: store, async close() {} })
  const node = another({ cache: { name: 'stepped', offers: { cache: true }, open } })
  const untilHalt = (go: () => void) =>
    new Promise<void>((resolve) => {
      halted = resolve
      go()
    })
  const actor = {
    node,
    cache: protocol(node, step, rows),
    next: undefined as System | undefined,
    advance: () => untilHalt(resume),
    begin: (work: () => Promise<unknown>) =>
      untilHalt(async () => {
        await work()
        actor.next = undefined
        halted?.()
        halted = undefined
      }),
  }
  return actor
}

/** @returns how many orders ran, and the first after which a reader keeps an old value. */
async function explore(fixture: NodeFixture, protocol: Protocol) {
  const [real, rows] = [await fixture.node.port('cache'), new Map<string, number>()]
  const actors = [0, 1, 2, 3].map(() => actorOf(fixture, real, protocol, rows))
  const [seen, orders] = [new Set<string>(), new Set<string>()]
  const open: number[][] = [[]]
  let stale: string | undefined
  for (let order = open.pop(); order && !stale; order = open.pop()) {
    const key = `key ${rows.size}`
    for (const [index, { begin, cache }] of actors.entries()) {
      await begin(() => (index < 2 ? cache.get(key) : cache.set(key, index)))
    }
    let trace = { store: '', database: '' }
    const after = (index: number) => {
      const system = actors[index]?.next ?? 'store'
      return { ...trace, [system]: trace[system] + index }
    }
    const refused = new Set<number>()
    for (let at = 0; actors.some(({ next }) => next); at += 1) {
      if (at === order.length) {
        const mayGo = (index: number) =>
          !refused.has(index) && (index % 2 === 0 || order.includes(index - 1))
        const able = [0, 1, 2, 3].filter((index) => actors[index]?.next && mayGo(index))
        const unseen = able.filter((index) => !seen.has(JSON.stringify(after(index))))
        for (const index of unseen) seen.add(JSON.stringify(after(index)))
        for (const index of unseen.slice(1)) open.push([...order, index])
        expect(able, 'somebody can go on').not.toEqual([])
        order.push(unseen[0] ?? able[0] ?? 0)
      }
      const index = order[at] ?? 0
      const system = actors[index]?.next
      trace = after(index)
      await actors[index]?.advance()
      // A reader that must wait would hear the same until somebody else changes the store.
      if (system === 'store' && actors[index]?.next === 'store') refused.add(index)
      else if (system === 'store') refused.clear()
    }
    orders.add(JSON.stringify(trace))
    await sleep(fixture.node.runtime.timers, 50)
    for (const { cache } of actors.slice(0, 2)) {
      if ((await cache.get(key)) !== rows.get(key)) stale = order.join('')
    }
  }
  await Promise.all(actors.map(({ node }) => node.stop()))
  return { orders: orders.size, stale }
}

it(
  'CI-1, CW-1: in no interleaving does a value stay old',
  withNode(async (fixture) => {
    expect(await explore(fixture, withLeases)).toEqual({ orders: 330, stale: undefined })
  }),
)

it(
  'CI-1: with plain cache-aside one does',
  withNode(async (fixture) => {
    expect((await explore(fixture, cacheAside)).stale).toBeDefined()
  }),
)
