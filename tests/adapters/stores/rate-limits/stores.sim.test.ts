/** The same calls go to each library's memory store under fake timers, and to ours in virtual time. */
import LocalStore from '@fastify/rate-limit/store/LocalStore.js'
import { ThrottlerStorageService } from '@nestjs/throttler'
import { MemoryStore } from 'express-rate-limit'
import { expect, it, vi } from 'vitest'
import {
  expressRateLimitStore,
  fastifyRateLimitStore,
  throttlerStorage,
} from '../../../../src/api/stores.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

/** Calls are whole minutes apart, and windows end between them, so latency changes no result. */
const windowMs = 200_000
const minutes = (durationMs: number): number => Math.round(durationMs / 60_000)

async function compare({ theirs, ours, methods, pauses, call }) {
  async function history(store, pass, now) {
    let seed = 7
    function pick(choices) {
      seed = (seed * 48_271) % 2_147_483_647
      return choices[seed % choices.length]
    }
    store.init?.({ windowMs })
    const results = []
    for (let step = 0; step < 80; step++) {
      await pass(pick(pauses) * 60_000)
      results.push(await call(store, pick(methods), now()))
    }
    return results
  }
  vi.useFakeTimers()
  const expected = await history(theirs, vi.advanceTimersByTime, Date.now).finally(vi.useRealTimers)
  await withNode(async ({ node }) => {
    const { timers, clock } = node.runtime
    expect(
      await history(
        ours(node, 'api'),
        (ms) => sleep(timers, ms),
        () => clock.wallMs(),
      ),
    ).toEqual(expected)
  })()
}

it('answers as the memory store of express-rate-limit', () =>
  compare({
    theirs: new MemoryStore(),
    ours: expressRateLimitStore,
    methods: [...Array(5).fill('increment'), 'get', 'decrement', 'resetKey'],
    pauses: [0, 0, 0, 1, 2],
    async call(store, method, nowMs) {
      // The library decrements only within the window of a hit.
      if (method === 'decrement') await store.increment('ann')
      const info = await store[method]('ann')
      return info && [info.totalHits, minutes(info.resetTime - nowMs)]
    },
  }))

it.each([false, true])(
  'answers as the memory store of Fastify, continueExceeding %s',
  (continueExceeding) =>
    compare({
      theirs: new LocalStore(continueExceeding),
      ours: (node, name) => new (fastifyRateLimitStore(node, name))({ continueExceeding }),
      methods: ['incr', 'incr', 'incr', 'read', 'decr'],
      pauses: [0, 0, 0, 1, 3],
      call: (store, method) =>
        new Promise((resolve) => {
          store[method](
            'ann',
            (error, result) => resolve(error ?? [result.current, minutes(result.ttl)]),
            windowMs,
            2,
          )
        }),
    }),
)

it.each([0, 20_000, windowMs, 620_000])(
  'answers bursts as the memory storage of Nest, blockDuration %i',
  (blockMs) =>
    compare({
      theirs: new ThrottlerStorageService(),
      ours: throttlerStorage,
      methods: ['short', 'long'],
      pauses: [0, 0, 0, 0, 0, 4],
      async call(store, name) {
        const record = await store.increment(name, windowMs, 2, blockMs, name)
        return [
          record.totalHits,
          minutes(1_000 * record.timeToExpire),
          record.isBlocked && minutes(1_000 * record.timeToBlockExpire),
        ]
      },
    }),
)

it('gives the library the error of an outage, and counts again after it', () =>
  inVirtualTime(async (world, runtime) => {
    const node = world.node(runtime)
    const store = expressRateLimitStore(node, 'api')
    await store.increment('ann')
    world.embedded().process.kill()
    await expect(store.increment('ann')).rejects.toHaveProperty('outcome')
    await expect(store.increment('ann')).rejects.toMatchObject({ outcome: 'not-applied' })
    world.embedded().process.restart()
    await sleep(runtime.timers, 10_000)
    expect((await store.increment('bob')).totalHits).toBe(1)
    await node.stop()
  }))
