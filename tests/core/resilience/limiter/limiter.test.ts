import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { limiter, takeAll } from '../../../../src/core/resilience/limiter/limiter.ts'
import { localShare, type Outage } from '../../../../src/core/resilience/limiter/outage.ts'
import {
  leakyBucket,
  type Rate,
  tokenBucket,
} from '../../../../src/core/resilience/limiter/rate.ts'
import { rateLimitHeaders } from '../../../../src/core/resilience/limiter/rate-headers.ts'
import type { Limiter } from '../../../../src/core/resilience/limiter/types.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { inVirtualTime, type World } from '../../../../src/testing/world.ts'

const outage = 'refuse'

async function takenOf(limit: Limiter, key: string, times: number): Promise<number> {
  const results = await Promise.all(Array.from({ length: times }, () => limit.take(key)))
  return results.filter(({ allowed }) => allowed).length
}

describe('limiter', () => {
  it(
    'RT-1, RT-4: gives the burst, then the rate, and says exactly when the next one is due',
    withNode(async ({ node, another }) => {
      const rate = tokenBucket({ count: 60, everyMs: 60_000, burst: 10 })
      const other = another()
      const [one, two] = [node, other].map((at) => limiter(at, 'checkout', { rate, outage }))
      if (one === undefined || two === undefined) throw new Error('no limiters')
      const taken = await Promise.all([takenOf(one, 'ann', 8), takenOf(two, 'ann', 8)])
      expect(taken[0] + taken[1]).toBe(10)
      const refused = await one.take('ann')
      expect(refused).toMatchObject({ allowed: false, remaining: 0, counted: true })
      expect((await one.take('bob')).remaining).toBe(9)
      await sleep(node.runtime.timers, refused.retryAfterMs - 1)
      expect((await two.take('ann')).allowed).toBe(false)
      await sleep(node.runtime.timers, 1)
      expect((await two.take('ann')).allowed).toBe(true)
      await other.stop()
    }),
  )

  it(
    'RT-4: several limits are taken from together, or none is',
    withNode(async ({ node }) => {
      const limit = (name: string, count: number): Limiter =>
        limiter(node, name, { rate: tokenBucket({ count, everyMs: 60_000 }), outage })
      const [user, tenant] = [limit('user', 10), limit('tenant', 2)]
      const both = () =>
        takeAll([
          [user, 'ann'],
          [tenant, 'acme'],
        ])
      expect(await both()).toMatchObject({ allowed: true, remaining: 1 })
      expect((await both()).allowed).toBe(true)
      // The calls before it have taken some simulated time.
      const retryAfterMs = expect.closeTo(30_000, -1)
      expect(await both()).toMatchObject({ allowed: false, remaining: 0, retryAfterMs })
      expect((await user.take('ann', { cost: 0 })).remaining).toBe(8)
    }),
  )

  it(
    'RT-2: refunds a grant that arrives after the wait was aborted',
    withNode(async ({ node }) => {
      const mails = limiter(node, 'mails', {
        rate: tokenBucket({ count: 1, everyMs: 60_000 }),
        outage,
      })
      const cancel = new AbortController()
      const waiting = mails.wait('smtp', { signal: cancel.signal })
      cancel.abort()
      await expect(waiting).rejects.toMatchObject({ code: 'cancelled' })
      await sleep(node.runtime.timers, 1_000)
      expect(await takenOf(mails, 'smtp', 2)).toBe(1)
    }),
  )

  it(
    'RT-2: who waits is spaced out in order, and who leaves has taken nothing',
    withNode(async ({ node }) => {
      const { clock, timers } = node.runtime
      const rate = leakyBucket({ count: 10, everyMs: 1_000 })
      const mails = limiter(node, 'mails', { rate, outage })
      const startMs = clock.monotonicMs()
      const passed: [string, number][] = []
      const cancel = new AbortController()
      const wait = (name: string, signal?: AbortSignal): Promise<void> =>
        mails
          .wait('smtp', signal ? { signal } : {})
          .then(() => void passed.push([name, Math.round(clock.monotonicMs() - startMs)]))
      const all = [wait('a'), wait('b')]
      const cancelled = expect(wait('c', cancel.signal)).rejects.toMatchObject({
        code: 'cancelled',
      })
      all.push(wait('d'))
      const late = mails.wait('smtp', { waitMs: 50 })
      await expect(late).rejects.toMatchObject({ code: 'limit-exceeded' })
      cancel.abort()
      await Promise.all([...all, cancelled])
      expect(passed.map(([name]) => name)).toEqual(['a', 'b', 'd'])
      for (const [index, [, atMs]] of passed.entries()) {
        expect(atMs).toBeGreaterThanOrEqual(index * 100)
        expect(atMs).toBeLessThan(index * 100 + 20)
      }
      const waiting = expect(mails.wait('smtp')).rejects.toMatchObject({ code: 'closed' })
      await sleep(timers, 5)
      await node.stop()
      await waiting
    }),
  )

  it(
    'wrong arguments are refused by name',
    withNode(async ({ node }) => {
      const rate = tokenBucket({ count: 5, everyMs: 1_000 })
      const refused = { code: 'invalid-argument' }
      for (const wrong of [null, {}, { rate }, { rate: {}, outage }, { rate, outage: 'maybe' }]) {
        expect(() => limiter(node, 'a', wrong as never)).toThrow(expect.objectContaining(refused))
      }
      const limit = limiter(node, 'a', { rate, outage })
      for (const cost of [-1, 0.5, 6, Number.NaN]) {
        await expect(limit.take('a', { cost })).rejects.toMatchObject(refused)
      }
      for (const wrong of [null, [], [null], [[]], [[limit]], [[{}, 'a']]]) {
        await expect(takeAll(wrong as never)).rejects.toMatchObject(refused)
      }
      const twice = takeAll([
        [limit, 'a'],
        [limit, 'a'],
      ])
      await expect(twice).rejects.toMatchObject(refused)
    }),
  )
})

describe('while the store is out of reach', () => {
  const rate = tokenBucket({ count: 8, everyMs: 8_000 })

  /** Four processes ask for ten seconds, while nobody answers. */
  function inOutage(
    policy: Outage,
    body: (limits: readonly Limiter[], node: HoldfastNode, world: World) => Promise<void>,
    of: Rate = rate,
  ): () => Promise<void> {
    return () =>
      inVirtualTime(async (world, runtime) => {
        const nodes = Array.from({ length: 4 }, () => world.node(runtime))
        const limits = nodes.map((node) => limiter(node, 'checkout', { rate: of, outage: policy }))
        const [node] = nodes
        if (node === undefined) throw new Error('no node')
        expect((await limits[0]?.take('ann'))?.counted).toBe(true)
        world.embedded().process.kill()
        await body(limits, node, world)
        await Promise.all(nodes.map((one) => one.stop()))
      })
  }

  it(
    'RT-5: `allow` lets everybody pass, and nobody waits for the store',
    inOutage('allow', async ([limit], node) => {
      if (limit === undefined) throw new Error('no limiter')
      const { clock } = node.runtime
      const startMs = clock.monotonicMs()
      expect(await takenOf(limit, 'ann', 50)).toBe(50)
      expect(clock.monotonicMs() - startMs).toBeLessThanOrEqual(1_000)
      expect((await limit.take('ann')).counted).toBe(false)
      expect(clock.monotonicMs() - startMs).toBeLessThanOrEqual(1_000)
    }),
  )

  it(
    'RT-5: `refuse` lets nobody pass until it is back',
    inOutage('refuse', async ([limit], node, world) => {
      if (limit === undefined) throw new Error('no limiter')
      expect(await takenOf(limit, 'ann', 5)).toBe(0)
      world.embedded().process.restart()
      await limit.wait('ann')
      expect((await limit.take('ann')).counted).toBe(true)
      expect(node.signal.aborted).toBe(false)
    }),
  )

  it(
    'RT-5: with `localShare` all processes together give what the limit says',
    inOutage(localShare({ processes: 4 }), async (limits, node) => {
      let taken = 0
      for (let second = 0; second < 40; second += 1) {
        for (const limit of limits) taken += await takenOf(limit, 'ann', 3)
        await sleep(node.runtime.timers, 1_000)
      }
      expect(taken).toBeGreaterThanOrEqual(8 + 36)
      expect(taken).toBeLessThanOrEqual(8 + 41)
    }),
  )
})

it('RT-4: header fields say what is left, and when to come back', () => {
  const limit = { name: 'checkout', rate: tokenBucket({ count: 60, everyMs: 60_000, burst: 10 }) }
  const result = { allowed: true, remaining: 4, retryAfterMs: 0, counted: true }
  const policy = { 'RateLimit-Policy': '"checkout";q=60;w=60' }
  expect(rateLimitHeaders(limit, result)).toEqual({ ...policy, RateLimit: '"checkout";r=4' })
  const refused = { ...result, allowed: false, remaining: 0, retryAfterMs: 1_200 }
  expect(rateLimitHeaders(limit, refused)).toEqual({
    ...policy,
    RateLimit: '"checkout";r=0;t=2',
    'Retry-After': '2',
  })
  expect(rateLimitHeaders(limit, { ...result, counted: false })).toEqual(policy)
})
