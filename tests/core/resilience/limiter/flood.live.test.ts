import { beforeAll, describe, expect, test } from 'vitest'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { limiter, slidingWindow, tokenBucket } from '../../../../src/api/resilience.ts'
import { engineSuiteWith, redisServer } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { places } from '../../../orms/places.ts'

const everyMs = 2_592_000_000
/** On a busy machine, a server can be silent for the second that makes an outage. */
const options = { retry: 2 }

function cases(start): void {
  let node: ReturnType<typeof holdfast>
  let keys = 0
  beforeAll(async () => {
    const place = await start()
    node = holdfast({ namespace: 'shop', otherwise: place.driver(), observe: [] })
    return () => node.stop().then(() => place.stop())
  })

  test.for([tokenBucket, slidingWindow].map((make) => make({ count: 500, everyMs })))(
    'RT-1: of 20,000 calls at once, exactly the limit of a $rate passes',
    options,
    async (rate) => {
      const api = limiter(node, rate.rate, { rate, outage: 'allow' })
      const key = `scraper-${keys++}`
      await api.reset(key)
      const answers = await Promise.all(Array.from({ length: 20_000 }, () => api.take(key)))
      expect(answers.filter(({ allowed }) => allowed)).toHaveLength(500)
      expect(answers.every(({ counted }) => counted)).toBe(true)
    },
  )

  test('every pair of writes to a limit applies in the order of the calls', options, async () => {
    const rate = tokenBucket({ count: 1, everyMs, burst: 10 })
    const logins = limiter(node, 'logins', { rate, outage: 'refuse' })
    await expectOrdered(
      [
        (key) => logins.take(key, { cost: 6 }).then(({ allowed }) => allowed),
        (key) => logins.wait(key, { cost: 7, waitMs: 0 }).catch(({ code }) => code),
        (key) => logins.refund(key, { cost: 2 }),
        (key) => logins.reset(key),
        (key) => logins.block(key, { forMs: everyMs }),
      ],
      async (key) => (await logins.take(key, { cost: 0 })).remaining,
    )
  })

  /** Each pair must end the same whether or not the first call is awaited. */
  async function expectOrdered(writes, read): Promise<void> {
    for (const [one, first] of writes.entries()) {
      for (const [other, second] of writes.entries()) {
        const [awaited, together] = [`key-${keys++}`, `key-${keys++}`]
        const expected = [await first(awaited), await second(awaited), await read(awaited)]
        const results = await Promise.all([first(together), second(together)])
        expect([...results, await read(together)], `${one}, ${other}`).toEqual(expected)
      }
    }
  }
}

async function onRedis() {
  const server = await redisServer()
  return { driver: () => redis(server.url), stop: () => server.stop() }
}

const { sqlite, ...servers } = places
describe('on SQLite', () => cases(sqlite))
for (const [engine, start] of Object.entries({ ...servers, redis: onRedis }))
  engineSuiteWith(describe, { controlled: true })(engine, `on ${engine}`, () => cases(start))
