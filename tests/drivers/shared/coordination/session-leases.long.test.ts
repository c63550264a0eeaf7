/**
 * Leases that live by the session of their process, under real faults: a holder is cut off, leaders are killed, a server
 * stands still, a majority is gone. Never two holders who both believe in their lease.
 */
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { etcd } from '../../../../src/api/drivers/etcd.ts'
import { zookeeper } from '../../../../src/api/drivers/zookeeper.ts'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import {
  cutter,
  type EngineServer,
  engineSuiteWith,
  etcdCluster,
  zookeeperEnsemble,
} from '../../../../src/api/testing/engines.ts'
import { outcomeOf } from '../../../../src/core/errors/errors.ts'
import { silentObserver } from '../../../../src/core/observability/observer.ts'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { Lease, LeaseRequest, LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { notifier } from '../../../../src/core/runtime/notifier.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { until } from '../../../../src/testing/engines/until.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const { clock, timers, random } = runtime
afterAll(() => runtime.close())

interface Engine {
  start(): Promise<readonly EngineServer[]>
  driver(urls: readonly string[]): Driver<'leases'>
}

const engines: Readonly<Record<'etcd' | 'zookeeper', Engine>> = {
  etcd: { start: () => etcdCluster(), driver: (urls) => etcd(urls) },
  zookeeper: {
    start: () => zookeeperEnsemble(),
    driver: (urls) => zookeeper(urls.map((url) => new URL(url).host)),
  },
}

let names = 0
const requestFor = (name: string, ttlMs = 3_000): LeaseRequest => {
  return { name, ttlMs, attemptId: random.id('test') }
}

/** Asks until it has the name, whatever fails meanwhile. */
async function waited(store: LeaseStore, name: string, ttlMs?: number): Promise<Lease> {
  const turn = notifier(timers)
  const request = { ...requestFor(name, ttlMs), line: { fair: true, wake: turn.notify } }
  for (;;) {
    turn.clear()
    const result = await store.acquire(request).catch((error: unknown) => {
      expect(outcomeOf(error)).not.toBe('invalid')
      return { askAgainInMs: 100, lease: undefined }
    })
    if (result.lease) return result.lease
    await turn.wait({ timeoutMs: result.askAgainInMs })
  }
}

for (const name of ['etcd', 'zookeeper'] as const) {
  const { start, driver } = engines[name]
  engineSuite(name, `leases by session on three servers of ${name}`, () => {
    let servers: readonly EngineServer[] = []
    beforeAll(async () => {
      servers = await start()
    })
    afterEach(async () => {
      for (const server of servers) server.resume()
    })
    afterAll(() => Promise.all(servers.map((server) => server.stop())))

    async function open(urls = servers.map(({ url }) => url)): Promise<LeaseStore> {
      const stores = await driver(urls).open({
        runtime,
        namespace: 'test',
        observer: silentObserver,
      })
      onTestFinished(() => stores.close())
      return stores.leases
    }
    const unique = (): string => `lease-${++names}`

    test('LZ-3, LE-3: a holder that is cut off gives up before the next one has the name', async () => {
      const network = await cutter(servers[0]?.url ?? '')
      onTestFinished(() => network.close())
      const [lease, next] = [unique(), await open()]
      const store = await open([network.url])
      let held = await waited(store, lease, 2_000)
      // It is renewed like any other, until nothing arrives any more.
      const renewing = (async () => {
        for (;;) {
          held = await store.renew(held, 2_000)
          await sleep(timers, 300)
        }
      })().catch((error: unknown) => outcomeOf(error))
      const taking = waited(next, lease).then((taken) => ({ taken, atMs: clock.monotonicMs() }))
      await sleep(timers, 2_500)
      expect(clock.monotonicMs()).toBeLessThan(held.validUntilMs)
      network.hold('both')
      const { taken, atMs } = await taking
      expect(atMs).toBeGreaterThan(held.validUntilMs)
      expect(taken.token).toBeGreaterThan(held.token ?? 0n)
      expect(await renewing).not.toBe('invalid')
      network.heal()
      expect(await store.release(held).catch(() => ({ held: false }))).toEqual({ held: false })
      expect((await next.renew(taken, 3_000)).token).toBe(taken.token)
    })

    test('LE-4: a lease outlives the death of each server in turn', async () => {
      const [lease, store] = [unique(), await open()]
      let held = await waited(store, lease, 20_000)
      for (const server of servers) {
        await server.kill()
        await until('the lease is renewed', 15_000, async () => {
          held = await store.renew(held, 20_000)
          return true
        })
        const other = unique()
        await store.release(await waited(store, other))
        await server.restart()
      }
      expect(await store.release(held)).toEqual({ held: true })
    })

    test('LE-5: who waits gets its turn, though the server it spoke to stands still', async () => {
      const [lease, holder] = [unique(), await open()]
      const held = await waited(holder, lease, 30_000)
      const waiters = await Promise.all(servers.map(() => open()))
      const all = waiters.map(async (store) => store.release(await waited(store, lease, 30_000)))
      await sleep(timers, 500)
      await servers[1]?.pause()
      await until('the lease is given back', 20_000, () => holder.release(held))
      await Promise.all(all)
      servers[1]?.resume()
    })

    test('without a majority nobody gets a lease, and afterwards the numbers go on', async () => {
      const [lease, store] = [unique(), await open()]
      const before = await waited(store, lease)
      await store.release(before)
      await Promise.all(servers.slice(1).map((server) => server.kill()))
      const heard = await store.acquire(requestFor(lease)).then(() => 'a lease', outcomeOf)
      expect(['not-applied', 'unknown']).toContain(heard)
      await Promise.all(servers.slice(1).map((server) => server.restart()))
      const after = await waited(store, lease)
      expect(after.token).toBeGreaterThan(before.token ?? 0n)
    })
  })
}
