import { expect, it } from 'vitest'
import {
  acceptFence,
  fenceHeaders,
  httpFence,
  lock,
  semaphore,
} from '../../../../src/api/coordination.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { fenceOf } from '../../../../src/features/coordination/lock/held.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const pass = (node, ms) => sleep(node.runtime.timers, ms)
const holdersOf = async (node, name) => (await (await node.port('leases')).read(name)).length

it(
  '50 free keys or permits take one round trip',
  withNode(async ({ node, another }) => {
    const base = sqlite('/distant.db')
    async function open(context) {
      const { leases, close } = await base.open(context)
      const acquire = (request) => pass(node, 5_000).then(() => leases.acquire(request))
      return { leases: { ...leases, acquire }, close }
    }
    const distant = another({ leases: { ...base, open } })
    for (const take of [
      () => lock(distant, 'seat').acquireAll([...Array(50).keys()]),
      () => semaphore(distant, 'slots', { permits: 50 }).acquire('a', { count: 50 }),
    ]) {
      const startMs = node.runtime.clock.monotonicMs()
      expect(await (await take()).release()).toBe(true)
      expect(node.runtime.clock.monotonicMs() - startMs).toBeLessThan(10_000)
    }
  }),
)

it(
  'acquireAll holds no later key while it waits, and accepts an empty list',
  withNode(async ({ node }) => {
    const seats = lock(node, 'seat')
    const first = await seats.acquire('a')
    const all = seats.acquireAll(['b', 'a'])
    await pass(node, 500)
    expect(await holdersOf(node, 'lock/seat/b')).toBe(0)
    await first.release()
    expect(await (await all).release()).toBe(true)
    const none = await seats.acquireAll([])
    expect([none.held.size, none.signal.aborted, await none.release()]).toEqual([0, false, true])
  }),
)

it(
  'long keys are distinct, and can be fenced and evicted; short ones keep their names',
  withNode(async ({ node }) => {
    const pages = lock(node, 'page')
    const [long, plain] = ['x'.repeat(16_383), 'x'.repeat(200)]
    const { held } = await pages.acquireAll([`${long}a`, `${long}b`, plain], { waitMs: 0 })
    expect(await holdersOf(node, `lock/page/${plain}`)).toBe(1)
    expect(await pages.tryAcquire(`${long}a`)).toBeUndefined()
    const { space, name, token } = fenceOf(held.get(`${long}a`)).fenced
    expect(acceptFence(space, name, token).parameters[1]).toBe(
      `lock/page/${'x'.repeat(160)}#1b3fe5f31552c6a949b15dd09f6fb52bafe0c167`,
    )
    const put = (token) =>
      httpFence(node, 'page').handle(
        long,
        { headers: fenceHeaders({ token }) },
        () => new Response(),
      )
    expect([(await put(2n)).status, (await put(1n)).status]).toEqual([200, 412])
    for await (const { key } of pages.list()) expect(await pages.evict(key)).toBe(true)
    for (const key of [`${long}ab`, 2 ** 53, Number.NaN, '', undefined])
      await expect(pages.acquire(key)).rejects.toMatchObject({ outcome: 'invalid' })
  }),
)

it(
  'count takes all its permits or none',
  withNode(async ({ node }) => {
    const slots = semaphore(node, 'slots', { permits: 5 })
    const three = await slots.acquire('a', { count: 3 })
    for (const limit of [{}, { waitMs: 0 }, { waitMs: 500 }]) {
      expect(await slots.tryAcquire('a', { count: 3, ...limit })).toBeUndefined()
      expect(await holdersOf(node, 'semaphore/slots/a')).toBe(3)
    }
    await three.release()
    expect(await slots.run('a', () => holdersOf(node, 'semaphore/slots/a'), { count: 5 })).toBe(5)
    for (const count of [0, 1.5, 6])
      await expect(slots.acquire('a', { count })).rejects.toMatchObject({ outcome: 'invalid' })
  }),
)

it(
  'large requests neither deadlock nor starve among small ones',
  withNode(async ({ node, another }) => {
    const [busy, ...others] = [node, another(), another()].map((one) =>
      semaphore(one, 'slots', { permits: 4 }),
    )
    let [used, isOver] = [0, false]
    const use = (slots, count, ms) =>
      slots.run(
        'a',
        async () => {
          used += count
          expect(used).toBeLessThanOrEqual(4)
          await pass(node, ms)
          used -= count
        },
        { count, waitMs: 20_000 },
      )
    const small = [110, 130, 170, 190, 230, 290].map(async (ms) => {
      while (!isOver) await use(busy, 1, ms)
    })
    await pass(node, 500)
    await Promise.all([busy, ...others].map((slots) => use(slots, 4, 100))).finally(() => {
      isOver = true
    })
    await Promise.all(small)
  }),
)

it(
  'a large request queues once behind the small ones of its process',
  withNode(async ({ node }) => {
    const slots = semaphore(node, 'slots', { permits: 10 })
    let [served, isOver] = [0, false]
    const small = Array.from({ length: 40 }, async (_, index) => {
      while (!isOver) await slots.run('a', () => pass(node, 200 + 7 * index).then(() => served++))
    })
    await pass(node, 500)
    const before = served
    const passedOver = await slots.run('a', () => served - before, { count: 8 })
    isOver = true
    await Promise.all(small)
    expect(passedOver).toBeLessThan(80)
  }),
)

it(
  'replaces the permits that were evicted while it waited',
  withNode(async ({ node, another }) => {
    const [slots, others] = [node, another()].map((one) => semaphore(one, 'slots', { permits: 3 }))
    await others.acquire('a')
    const waiting = slots.run('a', () => holdersOf(node, 'semaphore/slots/a'), { count: 3 })
    await pass(node, 1_000)
    await others.evict('a')
    expect(await waiting).toBe(3)
  }),
)

it.each([1_500, 3_000])('holdMaxMs starts after acquireAll has waited for %i ms', (waitedMs) =>
  withNode(async ({ node, another }) => {
    const last = await lock(another(), 'seat').acquire('b')
    const waiting = lock(node, 'seat', { holdMaxMs: 2_000 }).acquireAll(['a', 'b'])
    await pass(node, waitedMs)
    await last.release()
    const all = await waiting
    await pass(node, 1_500)
    expect(await all.release()).toBe(true)
  })(),
)

it(
  'runAll owns its keys, and frees them if the work throws',
  withNode(async ({ node }) => {
    const accounts = lock(node, 'account', { reentrant: true })
    const tokenOf = (key) => accounts.run(key, ({ token }) => token, { waitMs: 0 })
    async function transfer({ held }) {
      for (const [key, { token }] of held) expect(await tokenOf(key)).toBe(token)
      throw new Error('overdrawn')
    }
    await expect(accounts.run(1, () => accounts.runAll([1, 2], transfer))).rejects.toThrow(
      'overdrawn',
    )
    expect(await accounts.runAll([2, 1], ({ key }) => key, { waitMs: 0 })).toBe('1, 2')
    expect(await accounts.runAll([], () => 'done')).toBe('done')
  }),
)

it(
  'a large request that crashes while it waits delays the others for seconds, not for ttlMs',
  withNode(async ({ node }) => {
    const slots = semaphore(node, 'slots', { permits: 2, ttlMs: 600_000 })
    const both = await slots.acquire('a', { count: 2 })
    const waiting = slots.run('a', () => {}, { count: 2 })
    await pass(node, 10_000)
    const [gate] = await (await node.port('leases')).read('semaphore-gate/slots/a')
    expect(gate.remainingMs).toBeLessThanOrEqual(3_100)
    await both.release()
    await waiting
  }),
)
