/** Leases over a failover: the new primary may have missed the last writes, and its tokens must still grow. */
import { Redis } from 'ioredis'
import { createSentinel } from 'redis'
import { describe, expect, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  engineSuiteWith,
  type RedisSentinelGroup,
  redisSentinel,
} from '../../../src/api/testing/engines.ts'
import type { Lease } from '../../../src/core/ports/lease-store.ts'
import { createRedisConnection, type RedisClient } from '../../../src/drivers/redis/client.ts'
import { redisLeases } from '../../../src/drivers/redis/leases.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

const addresses = ({ sentinels }: RedisSentinelGroup) =>
  sentinels.map(({ host, port }) => ({ host, port }))

const clients: Readonly<Record<string, (group: RedisSentinelGroup) => RedisClient>> = {
  ioredis: (group) =>
    new Redis({ sentinels: addresses(group), name: group.name, lazyConnect: true }),
  'node-redis': (group) =>
    createSentinel({ name: group.name, sentinelRootNodes: addresses(group) }),
}

engineSuite('redis', 'leases in a Redis with Sentinels', () => {
  test.each(Object.keys(clients))(
    'LK-2: tokens grow over a failover that forgets the lease, over %s',
    async (name) => {
      const runtime = nodeRuntime()
      await using group = await redisSentinel()
      const connection = createRedisConnection(clients[name]?.(group) as RedisClient, runtime)
      const store = redisLeases(connection, { namespace: 'test', runtime })
      const acquire = async (name: string): Promise<Lease | undefined> => {
        const attemptId = runtime.random.id('test')
        return (await store.acquire({ name, ttlMs: 60_000, attemptId })).lease
      }
      try {
        const before = await acquire('forgotten')
        const kept = await acquire('kept')
        const primary = await group.primary()
        const replicas = group.servers.filter((server) => server !== primary)
        // What a lost write looks like from here: the replicas never had it.
        await expect.poll(() => holders(replicas, 'kept')).toBe(replicas.length)
        await forget(replicas, 'forgotten')
        await group.failOver()

        const after = await expect
          .poll(() => acquire('forgotten').catch(() => undefined), { timeout: 20_000 })
          .toBeDefined()
          .then(() => store.read('forgotten'))
        expect(after[0]?.token).toBeGreaterThan(before?.token ?? 0n)
        expect((await store.read('kept'))[0]?.token).toBe(kept?.token)
      } finally {
        connection.close()
        await runtime.close()
      }
    },
  )

  test.each(Object.keys(clients))(
    'who listens hears that messages may be missing, and then the next, over %s',
    async (name) => {
      const runtime = nodeRuntime()
      await using group = await redisSentinel()
      const connection = createRedisConnection(clients[name]?.(group) as RedisClient, runtime)
      const heard: string[] = []
      try {
        const isBack = new Promise<void>((missed) => {
          const message = (text: string) => heard.push(text)
          void connection.subscribe('c', { message, missed }).then(() => group.failOver())
        })
        await isBack
        const publish = () => connection.command('PUBLISH', 'c', 'one').catch(() => 0)
        await expect.poll(publish, { timeout: 20_000 }).toBe(1)
        await expect.poll(() => heard).toEqual(['one'])
      } finally {
        connection.close()
        await runtime.close()
      }
    },
  )
})

type Address = { readonly host: string; readonly port: number }

async function onEach<Result>(
  servers: readonly Address[],
  request: (client: Redis) => Promise<Result>,
): Promise<Result[]> {
  return Promise.all(
    servers.map(async ({ host, port }) => {
      const client = new Redis({ host, port })
      try {
        return await request(client)
      } finally {
        client.disconnect()
      }
    }),
  )
}

async function holders(servers: readonly Address[], name: string): Promise<number> {
  const found = await onEach(servers, (client) => client.keys(`*${name}*`))
  return found.filter(({ length }) => length > 0).length
}

async function forget(servers: readonly Address[], name: string): Promise<void> {
  await onEach(servers, async (client) => {
    await client.config('SET', 'replica-read-only', 'no')
    await client.del(...(await client.keys(`*${name}*`)))
    await client.config('SET', 'replica-read-only', 'yes')
  })
}
