/** Limiters and schedules on real engines: four nodes share one limit while its server is killed and starts again. */
import { holdfast } from 'holdfast'
import { schedule } from 'holdfast/compute'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { engineSuiteWith, postgresServer, redisServer } from 'holdfast/testing/engines'
import { Redis } from 'ioredis'
import { Pool } from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'

type Node = ReturnType<typeof holdfast>

const engineSuite = engineSuiteWith(describe)
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

const engines = {
  async redis() {
    const server = await redisServer()
    const client = new Redis(server.url)
    client.on('error', () => {})
    return { server, driver: redis(client), disconnect: async () => client.disconnect() }
  },
  async postgres() {
    const server = await postgresServer()
    const pool = new Pool({ connectionString: server.url })
    pool.on('error', () => {})
    return { server, driver: postgres(pool), disconnect: () => pool.end() }
  },
}

for (const engine of ['redis', 'postgres'] as const) {
  engineSuite(engine, `limits and schedules in ${engine}`, () => {
    let opened: Awaited<ReturnType<(typeof engines)[typeof engine]>>
    let nodes: readonly Node[]
    beforeAll(async () => {
      opened = await engines[engine]()
      nodes = [1, 2, 3, 4].map(() =>
        holdfast({ namespace: 'live', otherwise: opened.driver, observe: [] }),
      )
    })
    afterAll(async () => {
      await Promise.all(nodes.map((node) => node.stop()))
      await opened.disconnect()
      await opened.server.stop()
    })

    test('RT-1: four nodes together get the burst and the rate, no more and hardly less', async () => {
      const rate = tokenBucket({ count: 100, everyMs: 1_000, burst: 20 })
      const limits = nodes.map((node) => limiter(node, 'mails', { rate, outage: 'refuse' }))
      await Promise.all(limits.map((limit) => limit.take('smtp', { cost: 0 })))
      const startMs = performance.now()
      let given = 0
      const request = async (limit: (typeof limits)[number]): Promise<void> => {
        while (performance.now() - startMs < 2_000) {
          const { allowed } = await limit.take('smtp')
          if (allowed) given += 1
          await sleep(2)
        }
      }
      await Promise.all(limits.map(request))
      const lastedMs = performance.now() - startMs
      expect(given).toBeLessThanOrEqual(20 + Math.ceil(lastedMs / 10))
      expect(given).toBeGreaterThan(100)
    })

    test('JS-1: of four nodes one runs each due time', async () => {
      const ids: string[] = []
      for (const node of nodes) {
        schedule(node, 'report', {
          cron: '* * * * * *',
          timeZone: 'UTC',
          missed: 'all',
          run: ({ id }) => void ids.push(id),
        })
      }
      await Promise.all(nodes.map((node) => node.start()))
      while (ids.length < 4) await sleep(50)
      expect(new Set(ids).size).toBe(ids.length)
      const times = ids.map((id) => Date.parse(id.replace('report/', '')))
      expect(times).toEqual(times.map((_, index) => (times[0] ?? 0) + index * 1_000))
    })

    test('RT-5: `refuse` gives nothing while the server is dead', async () => {
      const [node] = nodes
      if (node === undefined) throw new Error('no node')
      const rate = tokenBucket({ count: 5, everyMs: 1_000 })
      const limit = limiter(node, 'payments', { rate, outage: 'refuse' })
      expect((await limit.take('bank')).allowed).toBe(true)
      await opened.server.kill()
      const results = await Promise.all([limit.take('bank'), limit.take('bank')])
      expect(results).toMatchObject([{ allowed: false, counted: false }, { allowed: false }])
      await opened.server.restart()
      await limit.wait('bank', { waitMs: 20_000 })
      expect((await limit.take('bank', { cost: 0 })).counted).toBe(true)
    })
  })
}
