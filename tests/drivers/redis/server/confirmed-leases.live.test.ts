/** `confirmedBy` on a real primary whose replica stands still. */
import { Redis } from 'ioredis'
import { describe, expect, it, vi } from 'vitest'
import { engineSuiteWith, redisServer } from '../../../../src/api/testing/engines.ts'
import { redis } from '../../../../src/drivers/redis/driver.ts'
import { holdfast } from '../../../../src/index.ts'
import { acquire } from '../../../../src/testing/conformance/leases/lease-fixture.ts'

engineSuiteWith(describe, { controlled: true })('redis', 'confirmedBy', () => {
  it('LR-2: a grant, a renewal or a hand-over that no replica has does not count', async () => {
    await using primary = await redisServer()
    await using replica = await redisServer({
      settings: { replicaof: `127.0.0.1 ${primary.port}` },
    })
    const leases = redis(new Redis(primary.url, { lazyConnect: true }), { confirmedBy: 1 })
    await using node = holdfast({ namespace: 'test', leases })
    const store = await node.port('leases')
    const request = (name: string, attemptId = 'first') => ({ name, ttlMs: 120_000, attemptId })
    const take = (name: string) => vi.waitFor(() => acquire(store, request(name)), 60_000)
    const [renewed, passed] = [await take('renewed'), await take('passed')]
    await replica.pause()
    const results = await Promise.allSettled([
      store.acquire(request('new')),
      store.renew(renewed, 120_000),
      store.release(passed, request('passed', 'second')),
    ])
    expect(results).toMatchObject([
      { reason: { outcome: 'not-applied', message: expect.stringContaining('confirmedBy') } },
      { reason: { outcome: 'unknown' } },
      { reason: { outcome: 'unknown' } },
    ])
    expect(await store.read('new')).toEqual([])
    replica.resume()
    await take('new')
  })
})
