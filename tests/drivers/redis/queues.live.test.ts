/**
 * Queues in Redis on a real server: the conformance of `QueueStore`, with both clients.
 */
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  cutter,
  type EngineServer,
  engineSuiteWith,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { createRedisConnection, type RedisClient } from '../../../src/drivers/redis/client.ts'
import { redisQueues } from '../../../src/drivers/redis/queues.ts'
import type { ClosableQueueStore } from '../../../src/drivers/shared/pull-consumer/pull-consumers.ts'
import { formatTitle } from '../../../src/testing/conformance/conformance.ts'
import { queueStoreCases } from '../../../src/testing/conformance/queues/queue-store.conformance.ts'

const engineSuite = engineSuiteWith(describe)

const clients: Readonly<Record<string, (url: string) => RedisClient>> = {
  ioredis: (url) => new Redis(url, { lazyConnect: true }),
  'node-redis': (url) => createClient({ url }),
}

engineSuite('redis', 'queues in Redis', () => {
  let server: EngineServer
  const runtime = nodeRuntime()
  const opened: { close(): Promise<void> }[] = []
  const open = (url: string, client: string): ClosableQueueStore => {
    const made = clients[client]?.(url)
    if (made === undefined) throw new Error(`no client ${client}`)
    const store = redisQueues(createRedisConnection(made, runtime), { runtime, namespace: 'test' })
    opened.push(store)
    return store
  }
  beforeAll(async () => {
    server = await redisServer()
  })
  afterAll(async () => {
    await Promise.all(opened.map((one) => one.close()))
    await server.stop()
    await runtime.close()
  })

  test('a short backlog and a large batch in flight are kept in hash tables, not in lists', async () => {
    const store = open(server.url, 'ioredis')
    const ids = Array.from({ length: 40 }, (_, index) => `id-${index}`)
    await Promise.all(ids.map((id) => store.publish('short', { id, body: '' })))
    const client = new Redis(server.url)
    opened.push({ close: async () => client.disconnect() })
    async function shapeOf(part: string) {
      const [key = ''] = await client.keys(`*:short}:${part}`)
      return [await client.object('ENCODING', key), await client.hlen(key)]
    }
    expect(await shapeOf('ids')).toEqual(['hashtable', 40])

    const delivered: string[] = []
    store.receive(
      'short',
      { inFlightMax: 40, ttlMs: 30_000 },
      { delivered: ({ message }) => void delivered.push(message.id), lost() {} },
    )
    await expect.poll(() => delivered).toEqual(ids)
    expect(await shapeOf('consumer:*')).toEqual(['hashtable', 41])
  })

  describe.each(Object.keys(clients))('%s', (client) => {
    for (const one of queueStoreCases) {
      test(formatTitle(one), async ({ skip }) => {
        const store = open(server.url, client)
        const reason = one.skip?.(store)
        if (reason !== undefined) skip(reason)
        await one.run({
          store,
          runtime,
          another: async () => open(server.url, client),
          async mortal() {
            const proxy = await cutter(server.url)
            opened.push(proxy)
            return { store: open(proxy.url, client), die: () => proxy.cut() }
          },
          passMs: (durationMs) => sleep(runtime.timers, durationMs),
          unique: (label) => `${label}-${runtime.random.id('case')}`,
        })
      })
    }
  })
})
