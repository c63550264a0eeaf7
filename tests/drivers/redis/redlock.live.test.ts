/** Every lease case on three real masters, and what only Redlock can meet: a lost minority, restarts and split votes. */

import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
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
import { createRedisConnection, type RedisConnection } from '../../../src/drivers/redis/client.ts'
import { redlock, redlockLeases } from '../../../src/drivers/redis/redlock.ts'
import { lock } from '../../../src/features/coordination/lock/lock.ts'
import { holdfast } from '../../../src/node/index.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { waitFor } from '../../../src/testing/conformance/leases/lease-fixture.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import type { FaultyNetwork } from '../../../src/testing/conformance/network-fixture.ts'
import { recordedEvents } from '../../scenarios/recorded-events.sim.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('redis', 'Redlock on three masters', () => {
  const runtime = nodeRuntime()
  const { timers, random } = runtime
  const connections: RedisConnection[] = []
  let servers: EngineServer[] = []
  let proxies: Cutter[] = []
  let names = 0

  beforeAll(async () => {
    servers = await Promise.all([redisServer(), redisServer(), redisServer()])
    proxies = await Promise.all(servers.map(({ url }) => cutter(url)))
  })
  afterAll(async () => {
    for (const connection of connections) connection.close()
    await Promise.all(proxies.map((proxy) => proxy.close()))
    await Promise.all(servers.map((server) => server.stop()))
    await runtime.close()
  })

  function connect(urls: readonly { readonly url: string }[]): RedisConnection[] {
    const made = urls.map(({ url }) =>
      createRedisConnection(new Redis(url, { lazyConnect: true }), { timers }),
    )
    connections.push(...made)
    return made
  }
  const open = (urls: readonly { readonly url: string }[], restartDelayMs = 0): LeaseStore =>
    redlockLeases(connect(urls), { namespace: 'test', runtime, restartDelayMs })
  const unique = (label: string): string => {
    names += 1
    return `${label}-${names}`
  }
  const requestFor = (name: string, ttlMs: number) => ({
    name,
    ttlMs,
    attemptId: random.id('test'),
  })
  const all = (fault: (proxy: Cutter) => void) => () => proxies.forEach(fault)
  const network: FaultyNetwork = {
    cut: all((proxy) => proxy.cut()),
    reset: all((proxy) => proxy.reset()),
    hold: (direction) => proxies.forEach((proxy) => void proxy.hold(direction)),
    heal: all((proxy) => proxy.heal()),
  }
  const passMs = (durationMs: number) => sleep(timers, durationMs)
  const fixtureOf = (store: LeaseStore) => ({
    store,
    network,
    runtime,
    unique,
    passMs,
    another: async () => open(servers),
  })

  it('warns of one server behind two clients and of masters without a vote, and refuses a short delay', async () => {
    const events = recordedEvents()
    const urls = [servers[0], servers[1], servers[0]].map(({ url }) => url)
    const node = holdfast({
      namespace: 'test',
      observe: events.observe,
      leases: redlock(urls, { restartDelayMs: 3_600_000 }),
    })
    const jobs = lock(node, 'job', { ttlMs: 3_600_000, fence: false })
    await expect
      .poll(() => jobs.tryAcquire('nightly').then(() => events.of('redlockWarmingUp')))
      .toHaveLength(1)
    await expect.poll(() => events.of('redlockServerShared')).toHaveLength(1)
    const long = lock(node, 'long', { ttlMs: 7_200_000, fence: false })
    await expect(long.tryAcquire('nightly')).rejects.toThrow('raise it to the longest ttlMs')
    await node.stop()
  })

  for (const one of leaseStoreCases) {
    it(formatTitle(one), async ({ skip }) => {
      const leases = open(proxies)
      // A vote may take a quarter of the TTL. With the cases' shortest TTL, that is too little for a busy machine.
      const slower = { ...leases, capabilities: { ...leases.capabilities, ttlMinMs: 1_200 } }
      const store = formatTitle(one).includes('out of range') ? leases : slower
      const reason = one.skip?.(store)
      if (reason !== undefined) skip(reason)
      await one.run(fixtureOf(store)).finally(network.heal)
    })
  }

  it('RL-1: one master less changes nothing, two less are said by name, and no lock stays behind', async () => {
    const store = open(proxies)
    const name = unique('lease')
    proxies[0]?.cut()
    const { lease } = await store.acquire(requestFor(name, 2_000))
    expect(lease).toBeDefined()
    proxies[1]?.cut()
    await expect(store.acquire(requestFor(unique('lease'), 2_000))).rejects.toMatchObject({
      message: expect.stringContaining('masters agreed'),
    })
    network.heal()
    await passMs(600)
    if (lease) expect(await store.release(lease)).toEqual({ held: true })
    expect(await store.read(name)).toEqual([])
  })

  it('RL-2: a master that forgot a lock in a restart has no vote until the lock has ended', async () => {
    const name = unique('lease')
    const [first, second, third] = servers as [EngineServer, EngineServer, EngineServer]
    const away = { url: 'redis://127.0.0.1:1' }
    // Granted by the first two; the second forgets it, so that it and the third would be a quorum.
    const { lease } = await open([first, second, away]).acquire(requestFor(name, 60_000))
    expect(lease).toBeDefined()
    await connect([second])[0]?.command('FLUSHALL')
    await second.kill()
    await second.restart()
    const refused = await open([away, second, third], 86_400_000).acquire(requestFor(name, 2_000))
    expect(refused.lease).toBeUndefined()
    const careless = await open([away, second, third]).acquire(requestFor(name, 2_000))
    expect(careless.lease, 'without the delay it votes for a second holder').toBeDefined()
  })

  it('RL-3: a renewal locks masters that have forgotten the lock, but never one that nobody knows', async () => {
    const store = open(servers)
    const name = unique('lease')
    const { lease } = await store.acquire(requestFor(name, 5_000))
    if (!lease) throw new Error('the name is free')
    const everyMasterHasReplied = () => store.read(name) // other calls wait for a majority only
    await everyMasterHasReplied()
    const [first, second, third] = connect(servers)
    await Promise.all([first?.command('FLUSHALL'), second?.command('FLUSHALL')])
    const renewed = await store.renew(lease, 5_000)
    await everyMasterHasReplied()
    await third?.command('FLUSHALL')
    expect(await store.read(name)).toHaveLength(1)
    await store.release(renewed)
    await expect(store.renew(renewed, 5_000)).rejects.toMatchObject({ code: 'lease-lost' })
    expect(await store.read(name)).toEqual([])
  })

  it('RL-5: of 50 clients who ask at once each gets its turn', async () => {
    const masters = connect(servers)
    const name = unique('lease')
    let inside = 0
    const clients = Array.from({ length: 50 }, async () => {
      const store = redlockLeases(masters, { namespace: 'test', runtime })
      const lease = await waitFor(fixtureOf(store), store, requestFor(name, 10_000))
      inside += 1
      expect(inside).toBe(1)
      await passMs(1)
      inside -= 1
      expect(await store.release(lease)).toEqual({ held: true })
    })
    await Promise.all(clients)
  }, 40_000)
})
