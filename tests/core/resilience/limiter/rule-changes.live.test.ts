/** Two rules on one key, as during a deploy. The periods are long, so that a stall changes no result. */
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, describe, expect, test } from 'vitest'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { engineSuiteWith, redisServer } from '../../../../src/api/testing/engines.ts'
import type { RateStore } from '../../../../src/core/ports/rate-store.ts'
import { holdfast } from '../../../../src/index.ts'
import { places } from '../../../orms/places.ts'

const algorithms = ['bucket', 'fixed-window', 'sliding-window'] as const
const pairs = algorithms.flatMap((from) => algorithms.map((to) => [from, to] as const))
const monthMs = 2_592_000_000

/** A bucket hardly refills. */
const rule = (algorithm, capacity: number, everyMs: number) => ({
  algorithm,
  count: algorithm === 'bucket' ? 1 : capacity,
  burst: capacity,
  everyMs,
})

function cases(start): void {
  let store: RateStore
  beforeAll(async () => {
    const place = await start()
    const node = holdfast({ namespace: 'shop', otherwise: place.driver(), observe: [] })
    store = await node.port('rates')
    return () => node.stop().then(() => place.stop())
  })
  async function take(key: string, rate, cost: number) {
    const { allowed, limits } = await store.take([{ ...rate, key, cost }])
    return { allowed, remaining: limits[0]?.remaining }
  }
  /** Repeats the work on a new key if a window has ended meanwhile. */
  async function inOneWindow(everyMs: number, work: (key: string) => Promise<unknown>) {
    for (;;) {
      const window = Math.floor(Date.now() / everyMs)
      const result = await work(`"é😀\\ ${window} ${expect.getState().currentTestName}`)
      if (window === Math.floor(Date.now() / everyMs)) return result
    }
  }

  test('RT-7: a smaller burst does not refill the larger bucket', async () => {
    const high = rule('bucket', 100, 3_600_000)
    await take('burst', high, 100)
    while (!(await take('burst', { ...high, count: 1_000_000, burst: 1 }, 1)).allowed)
      await sleep(5)
    expect(await take('burst', high, 1)).toEqual({ allowed: false, remaining: 0 })
  })

  test.each(pairs)('RT-7: a %s keeps its count beside a smaller %s', async (from, to) => {
    const [high, low] = [rule(from, 100, monthMs), rule(to, 2, 20)]
    const results = await inOneWindow(monthMs, async (key) => {
      const seen = []
      for (const cost of [60, 30, 30]) {
        seen.push(await take(key, high, cost))
        for (const _ of [1, 2]) while (!(await take(key, low, 1)).allowed) await sleep(20)
      }
      return seen
    })
    expect(results).toEqual([
      { allowed: true, remaining: 40 },
      { allowed: true, remaining: 10 },
      { allowed: false, remaining: 10 },
    ])
  })

  test.each(pairs)(
    'RT-7: a count above everyMs carries over from a %s to a %s',
    async (from, to) => {
      const everyMs = 600_000
      const results = await inOneWindow(everyMs, async (key) => {
        const seen = []
        for (const cost of [1, 2, 650_000, 900_000]) {
          await take(key + cost, rule(from, 1_000_000, everyMs), cost)
          seen.push((await take(key + cost, rule(to, 700_000, everyMs), 0)).remaining)
        }
        return seen
      })
      expect(results).toEqual([699_999, 699_998, 50_000, 0])
    },
  )
}

async function onRedis() {
  const server = await redisServer()
  return { driver: () => redis(server.url), stop: () => server.stop() }
}

const { sqlite, ...servers } = places
describe('on SQLite', () => cases(sqlite))
for (const [engine, start] of Object.entries({ ...servers, redis: onRedis }))
  engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () => cases(start))
