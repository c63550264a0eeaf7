/** Limiters above the capacity of their store. The engine is a model with a round trip of 100 ms, behind the real batcher. */
import { describe, expect, it } from 'vitest'
import { limiter, takeAll, tokenBucket } from '../../../../src/api/resilience.ts'
import { expressRateLimitStore } from '../../../../src/api/stores.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { rateStore } from '../../../../src/drivers/shared/rates/rate-store.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

const everyMs = 2_592_000_000
const times = <Result>(length: number, call: (index: number) => Result) =>
  Array.from({ length }, (_, index) => call(index))
const allowedOf = async (calls) => (await Promise.all(calls)).filter((one) => one.allowed).length

/** Buckets that never refill. */
function slowEngine(timers) {
  const used = new Map<string, number>()
  const link = { isSilent: false, requests: 0, takeMs: 100 }
  async function roundTrip(requests, durationMs: number) {
    link.requests += requests.length
    await (link.isSilent ? new Promise(() => {}) : sleep(timers, durationMs))
  }
  const add = (key: string, amount: number) => used.set(key, (used.get(key) ?? 0) + amount)
  const engine = {
    capabilities: { forgets: '' },
    async take(requests) {
      await roundTrip(requests, link.takeMs)
      return requests.map((asks) => {
        const allowed = asks.every(
          ({ key, cost, count, burst = count }) => (used.get(key) ?? 0) + cost <= burst,
        )
        if (allowed) for (const { key, cost } of asks) add(key, cost)
        const states = asks.map(({ key }) => {
          return { nowMs: 0, used: (used.get(key) ?? 0) * everyMs, previous: 0 }
        })
        return { allowed, states }
      })
    },
    async apply(requests) {
      await roundTrip(requests, 80)
      return requests.map(([[kind, key, , , amount]]) => {
        if (kind === 'clear') used.delete(key)
        else add(key, kind === 'hit' ? 1 : -Math.min(amount, used.get(key) ?? 0))
        return [used.get(key) ?? 0, 1_000, -1]
      })
    },
  }
  return { link, rates: rateStore(engine, timers) }
}

const onSlowEngine = (body) => () =>
  inVirtualTime(async (world, runtime) => {
    const { link, rates } = slowEngine(runtime.timers)
    const open = async () => ({ rates, async close() {} })
    const events: string[] = []
    const node = world.node(runtime, {
      rates: { name: 'slow', offers: { rates: true }, open },
      observe: [{ event: (name) => void events.push(name) }],
    })
    const define = (name: string, count = 100) =>
      limiter(node, name, { rate: tokenBucket({ count, everyMs }), outage: 'allow' })
    const api = define('api')
    await api.take('warm')
    async function tookMs(work: Promise<unknown>) {
      const startMs = runtime.clock.monotonicMs()
      await work
      return runtime.clock.monotonicMs() - startMs
    }
    const pass = (ms: number) => sleep(runtime.timers, ms)
    await body({ node, api, define, link, rates, events, tookMs, pass })
    await node.stop({ drainMs: 0 })
  })

describe('RT-5: a flood', () => {
  it(
    'on one key gets exact answers in a few requests',
    onSlowEngine(async ({ define, link, events }) => {
      const api = define('large', 1_234)
      const answers = await Promise.all(times(20_000, () => api.take('scraper')))
      const remaining = answers.filter(({ allowed }) => allowed).map((one) => one.remaining)
      expect(remaining.sort((a, b) => a - b)).toEqual(times(1_234, (index) => index))
      expect(answers.every(({ counted }) => counted)).toBe(true)
      expect(link.requests).toBeLessThan(1_000)
      expect(events).not.toContain('ratesLost')
    }),
  )

  it(
    'of unequal calls is held to the limit, and other keys go on',
    onSlowEngine(async ({ api, define, events, tookMs }) => {
      const users = define('users')
      const flood = times(30_000, (index) =>
        takeAll([
          [users, `user-${index}`],
          [api, 'tenant'],
        ]),
      )
      const other = users.take('ann')
      expect(await tookMs(other)).toBeLessThan(1_000)
      expect(await other).toMatchObject({ allowed: true, counted: true })
      expect(await allowedOf(flood)).toBe(100)
      expect(events).toContain('overloadStarted')
      expect(events).not.toContain('ratesLost')
      expect(await api.take('bob')).toMatchObject({ allowed: true, counted: true })
    }),
  )

  it(
    'of keys does not delay another limiter',
    onSlowEngine(async ({ api, define, tookMs }) => {
      const flood = times(10_000, (index) => api.take(`address-${index}`))
      expect(await tookMs(define('other').take('ann'))).toBeLessThan(1_000)
      expect((await Promise.all(flood)).every(({ counted }) => counted)).toBe(true)
    }),
  )

  it(
    'does not hide an outage',
    onSlowEngine(async ({ api, link, events, tookMs, pass }) => {
      const flood = Promise.all(times(10_000, (index) => api.take(`address-${index}`)))
      await pass(650)
      link.isSilent = true
      expect(await tookMs(flood)).toBeLessThan(1_200)
      expect((await flood).at(-1)).toMatchObject({ allowed: true, counted: false })
      expect(events).toContain('ratesLost')
    }),
  )

  it(
    'of other features on the same connections is no outage',
    onSlowEngine(async ({ api, link, rates, events }) => {
      let progress = 0
      rates.queueProgress = () => progress++
      link.takeMs = 3_000
      expect(await api.take('ann')).toMatchObject({ allowed: true, counted: true })
      link.takeMs = 8_000
      expect(await api.take('ann')).toMatchObject({ allowed: false, counted: false })
      expect(events).toContain('storeOverloaded')
      expect(events).not.toContain('ratesLost')
    }),
  )

  it(
    'of hits fails none, since a library may let those pass',
    onSlowEngine(async ({ node, tookMs }) => {
      const store = expressRateLimitStore(node, 'api')
      store.init({ windowMs: 60_000 })
      const flood = times(20_000, () => store.increment('scraper'))
      expect(await tookMs(store.increment('ann'))).toBeLessThan(1_000)
      const counts = await Promise.all(flood)
      expect(counts.filter(({ totalHits }) => totalHits <= 100)).toHaveLength(100)
    }),
  )
})

describe('RT-2: waiters', () => {
  it(
    'pass in order, as fast as the limit allows',
    onSlowEngine(async ({ define }) => {
      const mails = define('mails', 1_000)
      const order: number[] = []
      const ends = await Promise.allSettled(
        times(1_010, (index) => mails.wait('smtp', { waitMs: 0 }).then(() => order.push(index))),
      )
      expect(order).toEqual(times(1_000, (index) => index))
      expect(ends.at(-1)).toMatchObject({ reason: { code: 'limit-exceeded' } })
    }),
  )

  it(
    'that leave during a shared request give their part back',
    onSlowEngine(async ({ api, pass }) => {
      const leaving = new AbortController()
      const waits = Promise.allSettled([
        ...times(3, () => api.wait('smtp')),
        api.wait('smtp', { cost: 50, signal: leaving.signal }),
      ])
      await pass(150)
      leaving.abort()
      expect((await waits).at(-1)).toMatchObject({ reason: { code: 'cancelled' } })
      await pass(1_000)
      expect((await api.take('smtp', { cost: 0 })).remaining).toBe(97)
    }),
  )

  it(
    'of a crowded key are refused before those of others',
    onSlowEngine(async ({ api }) => {
      await api.take('large', { cost: 100 })
      const crowd = times(10_010, () => api.wait('large').catch(({ code }) => code))
      await Promise.all(times(3, () => api.wait('small')))
      expect(await crowd.at(-1)).toBe('limit-exceeded')
    }),
  )
})

describe('the calls of one key', () => {
  it(
    'apply in order, although takes are slower than changes',
    onSlowEngine(async ({ api }) => {
      const left = async (key: string, calls) => {
        await Promise.all(calls)
        return (await api.take(key, { cost: 0 })).remaining
      }
      expect(await left('a', [api.take('a', { cost: 5 }), api.reset('a')])).toBe(100)
      expect(await left('b', [api.take('b'), api.refund('b')])).toBe(100)
      expect(await left('c', [api.take('c'), api.reset('c'), api.take('c', { cost: 7 })])).toBe(93)
      const both = takeAll([
        [api, 'd'],
        [api, 'e'],
      ])
      expect(await left('e', [both, api.reset('e')])).toBe(100)
    }),
  )

  it(
    'keep up with a steady stream of takes and refunds',
    onSlowEngine(async ({ api, tookMs, pass }) => {
      const calls = []
      for (let round = 0; round < 500; round += 1) {
        calls.push(api.take('shared'), api.refund('shared'))
        await pass(10)
      }
      expect(await tookMs(Promise.all(calls))).toBeLessThan(5_000)
    }),
  )
})
