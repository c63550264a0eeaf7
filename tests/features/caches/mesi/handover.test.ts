import { expect, it } from 'vitest'
import { cache } from '../../../../src/api/data.ts'
import { LeaseLostError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { createTransferableLease } from '../../../../src/features/caches/mesi/transferable-lease.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

const options = { freshMs: 20_000, coherence: 'mesi', timeoutMs: 60_000 } as const

it('CO-4: a rolling deploy under writes loses no key and no expiry', () =>
  inVirtualTime(async (world, runtime) => {
    const stopped = new Set<string>()
    const [written, wrong] = [{ count: 0, longestMs: 0 }, [] as unknown[]]
    for (const [at, name] of ['a', 'b', 'c'].entries()) {
      world.machine(name).process(name, async (own) => {
        const node = world.node(own, { process: name })
        const prices = cache<number>(node, 'prices', options)
        await prices.set(name, at)
        while (!stopped.has(name)) {
          const least = written.count
          const seen = (await prices.get('count')) ?? 0
          if (seen < least) wrong.push({ name, seen, least })
          await sleep(own.timers, 50)
        }
        await node.stop()
      })
      await sleep(runtime.timers, 500)
    }
    const prices = cache<number>(world.node(runtime, { process: 'd' }), 'prices', options)
    for (const name of ['', 'a', 'b', 'c']) {
      stopped.add(name)
      for (let turn = 0; turn < 20; turn++) {
        const beganMs = world.nowMs()
        await prices.set('count', written.count + 1)
        written.count += 1
        written.longestMs = Math.max(written.longestMs, world.nowMs() - beganMs)
        await sleep(runtime.timers, 30)
      }
    }
    const all = () => Promise.all(['a', 'b', 'c', 'count'].map((key) => prices.get(key)))
    expect([await all(), wrong]).toEqual([[0, 1, 2, 80], []])
    expect(written.longestMs).toBeLessThan(1_000)
    await sleep(runtime.timers, 20_000)
    expect(await all()).toEqual(Array(4).fill(undefined))
  }))

it('CO-4: a directory that reaches no successor releases its lease, and the cache is empty', () =>
  inVirtualTime(async (world, runtime) => {
    world.machine('a').process('a', async (own) => {
      const node = world.node(own, { process: 'a' })
      await cache<number>(node, 'prices', options).set('x', 1)
      await sleep(own.timers, 2_000)
      world.faults.partition('a', runtime.identity.machine)
      await node.stop()
    })
    await sleep(runtime.timers, 1_000)
    const prices = cache<number>(world.node(runtime, { process: 'b' }), 'prices', options)
    expect(await prices.get('x')).toBe(1)
    await sleep(runtime.timers, 4_000)
    const beganMs = world.nowMs()
    expect(await prices.get('x')).toBeUndefined()
    expect(world.nowMs() - beganMs).toBeLessThan(500)
  }))

it(
  'an inherited state counts only if no other holder came between, and its lease is not released early',
  withNode(async ({ node }) => {
    const store = await node.port('leases')
    const request = async ({ acquire }, attemptId) =>
      (await acquire({ name: 'directory', ttlMs: 5_000, attemptId })).lease
    const successor = createTransferableLease<string>(store)
    const interrupted = await request(store, 'first')
    await store.release(interrupted)
    await expect(store.renew(interrupted, 5_000)).rejects.toThrow(LeaseLostError)
    successor.inherit(interrupted, 'outdated')
    const own = await request(successor.store, 'second')
    expect([own.attemptId, successor.takeState()]).toEqual(['second', undefined])

    const next = createTransferableLease<string>(store)
    next.inherit(successor.transfer(), 'current')
    await successor.store.release(own)
    const inherited = await request(next.store, 'third')
    expect([inherited.token, next.takeState()]).toEqual([own.token, 'current'])
    await next.store.release(inherited)
    expect(await store.read('directory')).toHaveLength(1)
    next.allowRelease()
    await next.store.release(inherited)
    expect(await store.read('directory')).toEqual([])
  }),
)
