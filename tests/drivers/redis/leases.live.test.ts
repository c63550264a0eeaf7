/** Every lease case on a real Redis, with both clients, a network that fails when told to, and kills. */
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  type Cutter,
  cutter,
  type EngineServer,
  engineSuiteWith,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import type { LeaseStore } from '../../../src/core/ports/lease-store.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import {
  createRedisConnection,
  type RedisClient,
  type RedisConnection,
} from '../../../src/drivers/redis/client.ts'
import { redisLeases } from '../../../src/drivers/redis/leases.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const clients: Readonly<Record<string, (url: string) => RedisClient>> = {
  ioredis: (url) => new Redis(url, { lazyConnect: true }),
  'node-redis': (url) => createClient({ url }),
}

for (const [name, clientFor] of Object.entries(clients)) {
  engineSuite('redis', `leases in Redis over ${name}`, () => {
    const runtime = nodeRuntime()
    const { timers } = runtime
    const connections: RedisConnection[] = []
    let server: EngineServer
    let network: Cutter
    let admin: RedisConnection
    let names = 0

    beforeAll(async () => {
      server = await redisServer({ appendfsync: 'always' })
      network = await cutter(server.url)
      admin = createRedisConnection(clientFor(server.url), { timers })
      connections.push(admin)
    })
    afterAll(async () => {
      for (const connection of connections) connection.close()
      await network.close()
      await server.stop()
      await runtime.close()
    })

    function open(url: string): LeaseStore {
      const connection = createRedisConnection(clientFor(url), { timers })
      connections.push(connection)
      return redisLeases(connection, { namespace: 'test', runtime })
    }

    /** Scripts that ran, not the commands in them. */
    async function requests(): Promise<number> {
      const stats = String(await admin.command('INFO', 'commandstats'))
      const calls = stats.matchAll(/cmdstat_(?:eval|evalsha):calls=(\d+)/g)
      return [...calls].reduce((sum, [, count]) => sum + Number(count), 0)
    }

    const unfair = (name: string, attemptId: string) => ({
      name,
      attemptId,
      ttlMs: 600_000,
      line: { fair: false, wake: vi.fn() },
    })

    it('does not hand over a lease that another holder has by now', async () => {
      const store = open(server.url)
      const { lease: lost } = await store.acquire(unfair('taken', 'first'))
      await store.inspection.evict('taken')
      const { lease } = await store.acquire(unfair('taken', 'second'))
      const { held, next } = await store.release(lost, unfair('taken', 'third'))
      expect([held, next.lease]).toEqual([false, undefined])
      expect(await store.read('taken')).toMatchObject([{ token: lease.token }])
    })

    it('wakes another process after a hand-over within this one', async () => {
      const store = open(server.url)
      const { lease } = await store.acquire(unfair('passed', 'first'))
      const waiting = unfair('passed', 'other')
      expect((await open(server.url).acquire(waiting)).lease).toBeUndefined()
      // The waiter must not get priority, however slow this machine is.
      const arrivals = 'holdfast:lease:{4:test:passed}:arrivals'
      const [entry] = await admin.command('HKEYS', arrivals)
      await admin.command('HSET', arrivals, entry, `${runtime.clock.wallMs() + 600_000} `)
      const { next } = await store.release(lease, unfair('passed', 'second'))
      expect(next.lease.token).toBeGreaterThan(lease.token)
      expect(await store.release(next.lease)).toEqual({ held: true })
      await expect.poll(() => waiting.line.wake).toHaveBeenCalled()
    })

    it('LK-6: a release that finds a waiter is one script', async () => {
      const store = open(server.url)
      const { lease } = await store.acquire(unfair('counted', 'holder'))
      const waiter = unfair('counted', 'waiter')
      await open(server.url).acquire(waiter)
      const before = await requests()
      expect(await store.release(lease)).toEqual({ held: true })
      expect((await requests()) - before).toBe(1)
      await expect.poll(() => waiter.line.wake).toHaveBeenCalled()
    })

    it('LK-6: a waiter that may not subscribe polls within its turn', async () => {
      await admin.command(...'ACL SETUSER deaf on >secret ~* +@all resetchannels'.split(' '))
      const store = open(server.url.replace('//', '//deaf:secret@'))
      await store.acquire(unfair('polled', 'holder'))
      const { askAgainInMs } = await store.acquire(unfair('polled', 'waiter'))
      expect(askAgainInMs).toBeLessThan(store.capabilities.turnMs)
    })

    for (const one of leaseStoreCases) {
      it(formatTitle(one), async ({ skip }) => {
        const store = open(network.url)
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        await one.run({
          store,
          network,
          runtime,
          requests,
          restart: async () => {
            await server.kill()
            await server.restart()
          },
          another: async () => open(server.url),
          passMs: (durationMs) => sleep(timers, durationMs),
          unique(label) {
            names += 1
            return `${label}-${names}`
          },
        })
      })
    }
  })
}
