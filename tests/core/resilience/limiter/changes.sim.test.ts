import { describe, expect, it } from 'vitest'
import {
  fixedWindow,
  leakyBucket,
  limiter,
  localShare,
  rateLimitHeaders,
  slidingWindow,
  takeAll,
  tokenBucket,
} from '../../../../src/api/resilience.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

const everyMs = 60_000
const bucket = tokenBucket({ count: 2, everyMs })

const inTwoNodes = (options, body) => () =>
  inVirtualTime(async (world, runtime) => {
    const nodes = [world.node(runtime), world.node(runtime)]
    const [one, two] = nodes.map((node) =>
      limiter(node, 'login', { rate: bucket, outage: 'refuse', ...options }),
    )
    await body({
      one,
      two,
      world,
      node: nodes[0],
      clock: runtime.clock,
      pass: (ms) => sleep(runtime.timers, ms),
    })
    await Promise.all(nodes.map((node) => node.stop()))
  })

describe.each(
  [tokenBucket, leakyBucket, fixedWindow, slidingWindow].map((make) => make({ count: 1, everyMs })),
)('$rate', (rate) => {
  it(
    'RT-3: refunds stop at the capacity, and a block outlasts them and the window',
    inTwoNodes({ rate }, async ({ one, two, pass }) => {
      await one.take('ann')
      for (const limit of [one, two]) expect(await limit.refund('ann')).toEqual({ counted: true })
      expect([(await one.take('ann')).allowed, (await one.take('ann')).allowed]).toEqual([
        true,
        false,
      ])
      await one.block('ann', { forMs: 10 * everyMs })
      await two.refund('ann')
      await pass(5 * everyMs)
      const denied = await two.take('ann', { cost: 0, rate: bucket })
      expect(denied).toMatchObject({ allowed: false, remaining: 0 })
      expect(denied.retryAfterMs / everyMs).toBeCloseTo(5, 1)
      await pass(denied.retryAfterMs)
      expect((await two.take('ann')).allowed).toBe(true)
    }),
  )
})

it(
  'RT-3: a refund keeps the refilled part of a token',
  inTwoNodes({}, async ({ one, pass }) => {
    await one.take('ann')
    await pass(10_000)
    await one.take('ann')
    await one.refund('ann')
    expect((await one.take('ann', { cost: 2 })).retryAfterMs).toBeCloseTo(20_000, -3)
  }),
)

it(
  'RT-2: a waiter proceeds after a refund here, or the reset of a block elsewhere',
  inTwoNodes({}, async ({ one, two, pass, clock }) => {
    const startMs = clock.monotonicMs()
    await one.take('ann', { cost: 2 })
    await Promise.all([one.wait('ann'), pass(500).then(() => one.refund('ann'))])
    await two.block('ann', { forMs: 3_600_000 })
    await expect(one.wait('ann', { waitMs: everyMs })).rejects.toMatchObject({
      code: 'limit-exceeded',
    })
    await Promise.all([one.wait('ann'), pass(500).then(() => two.reset('ann'))])
    expect(clock.monotonicMs() - startMs).toBeLessThan(5_000)
  }),
)

it(
  'RT-7: the rate of a call sets its capacity and headers, and the count carries over',
  inTwoNodes({}, async ({ one }) => {
    const rate = tokenBucket({ count: 10, everyMs })
    await one.take('ann', { cost: 2 })
    expect(rateLimitHeaders(one, await one.take('ann', { cost: 3, rate }))).toEqual({
      'RateLimit-Policy': '"login";q=10;w=60',
      RateLimit: '"login";r=5',
    })
    await one.wait('ann', { rate, cost: 4, waitMs: 0 })
    await one.refund('ann', { rate, cost: 4 })
    expect((await takeAll([[one, 'ann', { rate }]])).remaining).toBe(4)
    await expect(takeAll([[one, 'ann']], { rate })).rejects.toMatchObject({ outcome: 'invalid' })
  }),
)

it(
  'RT-5: known blocks hold in an outage, and reset and block throw',
  inTwoNodes({ outage: 'allow' }, async ({ one, two, world }) => {
    for (const key of ['ann', 'bob']) await one.block(key, { forMs: 3_600_000 })
    await two.take('ann')
    await two.reset('bob')
    await one.take('bob')
    world.embedded().process.kill()
    const failure = { outcome: expect.stringMatching(/^(unknown|not-applied)$/) }
    await expect(one.reset('ann')).rejects.toMatchObject(failure)
    await expect(one.block('bob', { forMs: everyMs })).rejects.toMatchObject(failure)
    for (const limit of [one, two])
      expect(await limit.take('ann')).toMatchObject({ allowed: false, counted: false })
    expect((await one.take('bob')).allowed).toBe(true)
  }),
)

it(
  'RT-5: a local share follows refunds and the rate of a call',
  inTwoNodes({ outage: localShare({ processes: 2 }) }, async ({ one, world }) => {
    await one.take('bob')
    world.embedded().process.kill()
    const options = { rate: tokenBucket({ count: 10, everyMs }), cost: 5 }
    const take = async () => (await one.take('ann', options)).allowed
    expect([await take(), await take()]).toEqual([true, false])
    expect(await one.refund('ann', { ...options, cost: 10 })).toEqual({ counted: false })
    expect([await take(), await take()]).toEqual([true, false])
  }),
)

it(
  'a driver without change() refuses by name',
  inTwoNodes({}, async ({ one, node }) => {
    Object.assign(await node.port('rates'), { change: undefined })
    await expect(one.refund('ann')).rejects.toMatchObject({ code: 'capability-missing' })
    await expect(one.reset('ann')).rejects.toMatchObject({ code: 'capability-missing' })
    expect((await one.take('ann')).counted).toBe(true)
  }),
)

it('a timeout of one key does not stop the calls of others', () =>
  inVirtualTime(async (world, runtime) => {
    const change = async ({ key }) => key.endsWith('locked') && new Promise(() => {})
    const open = async () => ({ rates: { change }, async close() {} })
    await using node = world.node(runtime, {
      rates: { name: 'locking', offers: { rates: true }, open },
    })
    const logins = limiter(node, 'login', { rate: bucket, outage: 'refuse' })
    const stuck = logins.reset('locked')
    await logins.reset('ann')
    await expect(stuck).rejects.toMatchObject({ code: 'deadline-exceeded' })
    await logins.reset('ann')
  }))
