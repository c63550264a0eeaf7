import { expect, it } from 'vitest'
import { cache, lru } from '../../../../src/api/data.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { OptionsWithLoad } from '../../../../src/features/caches/options.ts'
import { inVirtualTime, type World } from '../../../../src/testing/world.ts'

const coherent = { freshMs: 60_000, coherence: 'mesi' } as const
type Section = Record<'messages' | 'transfers' | 'lines' | 'linesLost', number>

/** The first one becomes the directory. */
async function join(
  world: World,
  runtime: Runtime,
  process: string,
  more: Partial<OptionsWithLoad<number>> = {},
) {
  const node = world.node(runtime, { process })
  const prices = cache<number>(node, 'prices', { ...coherent, ...more })
  await prices.delete('ready')
  return {
    ...prices,
    node,
    section: async () => (await node.publications.read())['coherence/prices'] as Section,
  }
}

it('CO-7: hits and writes of an owner cost no message, and ping-pong is counted', () =>
  inVirtualTime(async (world, runtime) => {
    const [a, b] = [await join(world, runtime, 'a'), await join(world, runtime, 'b')]
    const sent = async () => (await a.section()).messages + (await b.section()).messages
    const { transfers } = await a.section()
    const costs: number[] = []
    for (const call of [
      () => b.get('x'),
      () => b.set('x', 1),
      () => a.get('x'),
      () => a.get('x'),
      () => b.set('x', 2),
      () => a.set('x', 3),
    ]) {
      const before = await sent()
      await call()
      costs.push((await sent()) - before)
    }
    expect(costs).toEqual([2, 0, 5, 0, 4, 5])
    expect((await a.section()).transfers - transfers).toBe(2)
    expect(await b.get('x')).toBe(3)
    await sleep(runtime.timers, 61_000)
    expect([await a.get('x'), await b.get('x')]).toEqual([undefined, undefined])
  }))

it.each(['dies', 'cannot hear'])(
  'CO-3: a modified line whose owner %s is a miss, never the value before',
  (fate) =>
    inVirtualTime(async (world, runtime) => {
      const a = await join(world, runtime, 'a')
      await a.set('x', 1)
      const owner = world.machine('b').process('b', async (own) => {
        await (await join(world, own, 'b')).set('x', 2)
        await sleep(own.timers, 60_000)
      })
      await sleep(runtime.timers, 2_000)
      if (fate === 'dies') owner.kill()
      else world.faults.partition(runtime.identity.machine, 'b', { oneWay: true })
      const beganMs = world.nowMs()
      expect(await a.get('x')).toBeUndefined()
      expect(world.nowMs() - beganMs).toBeGreaterThan(1_000)
      expect(world.nowMs() - beganMs).toBeLessThanOrEqual(3_000)
      expect((await a.section()).linesLost).toBe(2)
    }),
)

it('CO-4: an owner that stops writes back, and a directory that stops hands over at once', () =>
  inVirtualTime(async (world, runtime) => {
    const [a, b, c] = [
      await join(world, runtime, 'a'),
      await join(world, runtime, 'b'),
      await join(world, runtime, 'c'),
    ]
    await b.set('x', 1)
    await b.node.stop()
    expect(await c.get('x')).toBe(1)
    const beganMs = world.nowMs()
    await a.node.stop()
    await c.set('y', 2)
    expect(await c.get('x')).toBe(1)
    expect(world.nowMs() - beganMs).toBeLessThan(1_000)
  }))

it('CO-4: a directory stops within drainMs, and a reader that it cannot reach keeps out its successor', () =>
  inVirtualTime(async (world, runtime) => {
    const options = { ttlMs: 30_000, timeoutMs: 60_000 }
    const a = await join(world, runtime, 'a', options)
    await a.set('x', 1)
    let lastHitMs = 0
    world.machine('c').process('c', async (own) => {
      const c = await join(world, own, 'c', options)
      for (; (await c.get('x').catch(() => {})) === 1; await sleep(own.timers, 100))
        lastHitMs = world.nowMs()
    })
    const b = await join(world, runtime, 'b', options)
    await sleep(runtime.timers, 1_000)
    for (const other of ['store', runtime.identity.machine]) world.faults.partition('c', other)
    const beganMs = world.nowMs()
    await a.node.stop({ drainMs: 1_000 })
    expect(world.nowMs() - beganMs).toBeLessThan(2_500)
    await b.set('x', 2)
    const writtenMs = world.nowMs()
    await sleep(runtime.timers, 1_000)
    expect(lastHitMs).toBeGreaterThan(beganMs + 2_500)
    expect(lastHitMs).toBeLessThan(writtenMs)
  }))

it('one process loads for all, and a load from before a change is not kept', () =>
  inVirtualTime(async (world, runtime) => {
    let [row, loads] = [1, 0]
    const source = {
      async load() {
        const seen = row
        loads += 1
        await sleep(runtime.timers, 500)
        return seen
      },
      async save(_: string, value: number) {
        row = value
      },
    }
    const [a, b] = [
      await join(world, runtime, 'a', source),
      await join(world, runtime, 'b', source),
    ]
    expect([await Promise.all([a.get('x'), b.get('x')]), loads]).toEqual([[1, 1], 1])
    const slow = a.get('y')
    await sleep(runtime.timers, 200)
    await b.set('y', 2)
    expect([await slow, await a.get('y'), await b.get('y')]).toEqual([1, 2, 2])
  }))

it('a process keeps entriesMax lines, and the directory ten times as many', () =>
  inVirtualTime(async (world, runtime) => {
    const a = await join(world, runtime, 'a', { near: lru({ entriesMax: 2 }) })
    const keys = Array.from({ length: 50 }, (_, index) => `${index}`)
    for (const key of keys) await a.set(key, 1)
    await sleep(runtime.timers, 100)
    expect((await a.section()).lines).toBe(2)
    let kept = 0
    for (const key of keys.toReversed()) kept += (await a.get(key)) ?? 0
    expect(kept).toBeGreaterThan(10)
    expect(kept).toBeLessThanOrEqual(20)
  }))

it('CO-4, CO-6: a directory that is cut off stops reading before its successor begins', () =>
  inVirtualTime(async (world, runtime) => {
    let lastHitMs = 0
    world.machine('a').process('a', async (own) => {
      const a = await join(world, own, 'a')
      await a.set('x', 1)
      while ((await a.get('x').catch(() => {})) === 1) {
        lastHitMs = world.nowMs()
        await sleep(own.timers, 20)
      }
    })
    await sleep(runtime.timers, 1_000)
    const b = await join(world, runtime, 'b')
    const cutMs = world.nowMs()
    for (const other of ['store', runtime.identity.machine]) world.faults.partition('a', other)
    await b.set('x', 2)
    const writtenMs = world.nowMs()
    await sleep(runtime.timers, 3_000)
    expect(lastHitMs).toBeGreaterThan(cutMs)
    expect(lastHitMs).toBeLessThan(writtenMs)
  }))

it.each([1_800, 2_100, 2_400, 2_700])(
  'CO-4: no read lease outlives a directory that dies %i ms after it lost the store',
  (diesAfterMs) =>
    inVirtualTime(async (world, runtime) => {
      const options = { ttlMs: 3_000 }
      let lastHitMs = 0
      world.machine('a').process('a', async (own) => {
        await (await join(world, own, 'a', options)).set('x', 1)
        await sleep(own.timers, 600_000)
      })
      await sleep(runtime.timers, 500)
      world.machine('c').process('c', async (own) => {
        const c = await join(world, own, 'c', options)
        for (; (await c.get('x').catch(() => {})) === 1; await sleep(own.timers, 20))
          lastHitMs = world.nowMs()
      })
      const b = await join(world, runtime, 'b', options)
      await sleep(runtime.timers, 1_000)
      const cutMs = world.nowMs()
      for (const one of ['a', 'c'])
        for (const other of ['store', runtime.identity.machine]) world.faults.partition(one, other)
      runtime.timers.schedule(diesAfterMs, () => world.faults.partition('a', 'c'))
      await b.set('x', 2)
      const writtenMs = world.nowMs()
      await sleep(runtime.timers, 3_000)
      expect(lastHitMs).toBeGreaterThan(cutMs)
      expect(lastHitMs).toBeLessThan(writtenMs)
    }),
)
