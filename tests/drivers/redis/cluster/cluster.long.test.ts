/** Leases on a real Redis Cluster, with both clients: the cases of the port, a slot that moves, a primary that dies. */
import process from 'node:process'
import { Cluster } from 'ioredis'
import { createCluster } from 'redis'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import {
  type Cutter,
  cutter,
  type EngineServer,
  engineSuiteWith,
  type RedisClusterGroup,
  redisCluster,
} from '../../../../src/api/testing/engines.ts'
import type { LeaseStore } from '../../../../src/core/ports/lease-store.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { Address, RedisClusterClient } from '../../../../src/drivers/redis/cluster/clients.ts'
import { createClusterConnection } from '../../../../src/drivers/redis/cluster/connection.ts'
import { slotOf } from '../../../../src/drivers/redis/cluster/slots.ts'
import { redis } from '../../../../src/drivers/redis/driver.ts'
import { holdfast } from '../../../../src/index.ts'
import { formatTitle } from '../../../../src/testing/conformance/conformance.ts'
import { faultCases } from '../../../../src/testing/conformance/leases/faults.conformance.ts'
import { acquire } from '../../../../src/testing/conformance/leases/lease-fixture.ts'
import { leaseStoreCases } from '../../../../src/testing/conformance/leases/leases.conformance.ts'
import { redisCommand } from '../../../../src/testing/engines/redis/redis-command.ts'

type AddressMap = Record<string, Address>
const clients = Object.entries({
  ioredis: ({ host, port }: Address, natMap: AddressMap = {}, login = {}) =>
    new Cluster([{ host, port }], { lazyConnect: true, natMap, redisOptions: login }),
  'node-redis': ({ host, port }: Address, nodeAddressMap: AddressMap = {}, login = {}) =>
    createCluster({ rootNodes: [{ socket: { host, port } }], nodeAddressMap, defaults: login }),
})

const isFull = process.env.HOLDFAST_TEST_ENGINES === 'all'
const engineSuite = engineSuiteWith(describe, { controlled: true })
const runtime = nodeRuntime()
const patiently = { timeout: 60_000 }
const ends: (() => unknown)[] = []
const endAll = () => Promise.all(ends.splice(0).map((end) => end()))
afterAll(() => runtime.close())

function nodeOn(client: RedisClusterClient) {
  const node = holdfast({ namespace: 'test', otherwise: redis(client), observe: [] })
  ends.push(() => node.stop())
  return node
}
const open = (client: RedisClusterClient): Promise<LeaseStore> => nodeOn(client).port('leases')
const keyOf = (name: string) => `holdfast:lease:{4:test:${name}}`
const request = (name: string) => ({ name, ttlMs: 120_000, attemptId: runtime.random.id('test') })
const sendCommand = async ({ port }: EngineServer, words: string) =>
  String(await redisCommand(port, ...words.split(' ')))

engineSuite('redis', 'leases in a Redis Cluster', () => {
  let group: RedisClusterGroup
  let first: EngineServer
  const proxies: Cutter[] = []
  const overProxies: AddressMap = {}
  const onAll = (words: string) => Promise.all(group.servers.map((one) => sendCommand(one, words)))
  const network = {
    cut: () => void proxies.map((one) => one.cut()),
    reset: () => void proxies.map((one) => one.reset()),
    hold: () => void proxies.map((one) => one.hold('replies')),
    heal: () => void proxies.map((one) => one.heal()),
  }

  beforeAll(async () => {
    group = await redisCluster({ replicas: 0 })
    first = group.servers[0] as EngineServer
    for (const { url, host, port } of group.servers) {
      const proxy = await cutter(url)
      proxies.push(proxy)
      overProxies[`${host}:${port}`] = { host, port: proxy.port }
    }
  })
  afterAll(async () => {
    await endAll()
    await Promise.all([...proxies.map((one) => one.close()), group.stop()])
  })

  async function requests(): Promise<number> {
    const calls = String(await onAll('INFO commandstats')).matchAll(/_eval(?:sha)?:calls=(\d+)/g)
    return [...calls].reduce((sum, [, count]) => sum + Number(count), 0)
  }
  async function restart(): Promise<void> {
    await Promise.all(group.servers.map((one) => one.kill().then(one.restart)))
    await group.whole()
  }

  it('LR-1: a key has the slot that the server gives it', async () => {
    for (const key of ['123456789', 'a{b}c', '{}{b}', '{{b}}', 'a{b', '}{ü🙂}', keyOf('a}b')]) {
      expect(String(slotOf(key)), key).toBe(await sendCommand(first, `CLUSTER KEYSLOT ${key}`))
    }
  })

  describe.each(clients)('over %s', (client, clientOf) => {
    // The scripts are those of a single server: the short run takes the cases in which routing has a part.
    const routed = leaseStoreCases.filter(({ name }) => /reply was lost|\blist|woken/.test(name))
    for (const one of isFull ? leaseStoreCases : routed) {
      it(formatTitle(one), async ({ skip }) => {
        const store = await open(clientOf(proxies[0] as Cutter, overProxies))
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        // Loading a script needs a reply, from each primary.
        for (const name of faultCases.includes(one) ? 'abcdefgh' : '') {
          await store.release(await acquire(store, request(name)))
        }
        const passMs = (durationMs: number) => sleep(runtime.timers, durationMs)
        const unique = (label: string) => `${label}-${runtime.random.id('name')}`
        const another = () => open(clientOf(first))
        await one
          .run({ store, network, runtime, requests, restart, another, passMs, unique })
          .finally(network.heal)
          .finally(endAll)
      })
    }

    it('LK-1: nobody else gets a name while its slot moves, and its holder keeps it', async () => {
      const store = await open(clientOf(first))
      const lease = await acquire(store, request(client))
      const slot = `CLUSTER SETSLOT ${slotOf(keyOf(client))}`
      const source = await group.primaryOf(keyOf(client))
      const target = group.servers.find((one) => one !== source) as EngineServer
      const targetId = await sendCommand(target, 'CLUSTER MYID')
      await sendCommand(target, `${slot} IMPORTING ${await sendCommand(source, 'CLUSTER MYID')}`)
      await sendCommand(source, `${slot} MIGRATING ${targetId}`)
      const keys = await redisCommand(
        source.port,
        'CLUSTER',
        'GETKEYSINSLOT',
        String(slotOf(keyOf(client))),
        '100',
      )
      await redisCommand(
        source.port,
        'MIGRATE',
        target.host,
        String(target.port),
        '',
        '0',
        '5000',
        'KEYS',
        ...(keys as string[]),
      )
      await expect(store.acquire(request(client))).rejects.toMatchObject({ code: 'unavailable' })
      await sendCommand(target, `${slot} NODE ${targetId}`)
      await onAll(`${slot} NODE ${targetId}`)
      expect((await store.acquire(request(client))).lease).toBeUndefined()
      expect(await store.release(await store.renew(lease, 1_000))).toEqual({ held: true })
    })

    it('refuses by name: confirmedBy, a wrong password, one primary that evicts (LR-3)', async () => {
      const node = nodeOn(clientOf(first))
      expect(() => redis(clientOf(first) as never, { confirmedBy: 1 })).toThrow(
        'confirmedBy is 1; expected 0',
      )
      const stranger = clientOf(first, {}, { username: 'nobody', password: 'wrong' })
      await expect(open(stranger)).rejects.toMatchObject({ code: 'configuration' })
      await sendCommand(
        group.servers[2] as EngineServer,
        'CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru',
      )
      const opened = node.port('leases').finally(() => onAll('CONFIG SET maxmemory 0'))
      await expect(opened).rejects.toThrow('maxmemory-policy allkeys-lru')
    })
  })
})

engineSuite('redis', 'a failover in a Redis Cluster', () => {
  it.runIf(isFull).each(['kill', 'pause'] as const)(
    'LK-2, LR-4: after a %s of the only server that was named, leases and wake-ups go on at its replica',
    async (fault) => {
      await using group = await redisCluster({ downAfterMs: 2_000 })
      const key = keyOf('one') // also the slot of each name that begins with "one}"
      const old = await group.primaryOf(key)
      const holders = await Promise.all(
        clients.map(async ([name, clientOf]) => {
          const store = await open(clientOf(old))
          const subscriber = createClusterConnection(clientOf(old), runtime)
          ends.push(subscriber.close)
          const listener = { message: vi.fn(), missed: vi.fn() }
          await subscriber.subscribe(key, listener)
          return { store, listener, lease: await acquire(store, request(`one}${name}`)) }
        }),
      )
      const replica = group.servers[group.servers.indexOf(old) + 3] as EngineServer
      await expect
        .poll(() => sendCommand(replica, `CLUSTER COUNTKEYSINSLOT ${slotOf(key)}`), patiently)
        .toBe('2')
      await old[fault]()
      for (const { store, lease, listener } of holders) {
        await vi.waitFor(() => store.renew(lease, 120_000), patiently)
        expect(await store.release(lease)).toEqual({ held: true })
        expect((await acquire(store, request(lease.name))).token).toBeGreaterThan(lease.token ?? 0n)
        await vi.waitFor(() => expect(listener.missed).toHaveBeenCalled(), patiently)
        await sendCommand(replica, `PUBLISH ${key} wake`)
        await vi.waitFor(() => expect(listener.message).toHaveBeenCalledWith('wake'), patiently)
      }
      await endAll()
    },
  )
})
