/** A Redis failover under a running node: what the replicas had is not lost, and the node goes on by itself. */
import { Redis } from 'ioredis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { queue } from '../../../src/api/messaging.ts'
import { engineSuiteWith, redisSentinel, redisServer } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { losesPartition } from '../lost-partition.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const patience = { timeout: 60_000 }

engineSuite('redis', 'a failover of Redis', () => {
  test('QU-1: messages that wait or are in flight arrive, and so do later ones', async () => {
    await using group = await redisSentinel()
    const sentinels = group.sentinels.map(({ host, port }) => ({ host, port }))
    const client = new Redis({ sentinels, name: group.name, lazyConnect: true })
    const node = holdfast({ namespace: 'shop', otherwise: redis(client), observe: [] })
    const orders = queue<number>(node, 'orders')
    const arrived = new Set<number>()
    let inFlight = 0
    let goOn = (): void => {}
    const failedOver = new Promise<void>((resolve) => {
      goOn = resolve
    })
    async function handle(order: number): Promise<void> {
      inFlight += 1
      const isEarly = inFlight <= 10
      await failedOver
      if (isEarly) throw new Error('the new primary must deliver this one again')
      arrived.add(order)
    }
    orders.consume(handle, { concurrency: 10, ttlMs: 2_000 })
    await node.start()
    await Promise.all(Array.from({ length: 100 }, (_, order) => orders.send(order)))
    await expect.poll(() => inFlight, patience).toBe(10)
    // The driver declares that a failover loses what no replica has.
    await client.set('mark', '1')
    await client.wait(group.servers.length - 1, 0)
    client.disconnect()

    await group.failOver()
    goOn()
    const send = () => orders.send(100, { id: 'later' }).then(() => 'sent', String)
    await expect.poll(send, patience).toBe('sent')
    await expect.poll(() => arrived.size, patience).toBe(101)
    await node.stop()
  })

  test('KO-2: a member loses a partition whose epoch a new primary gave to another', async () => {
    await using server = await redisServer()
    const client = new Redis(server.url, { lazyConnect: true })
    client.on('error', () => {}) // the server stops
    onTestFinished(() => client.disconnect())
    const node = holdfast({ namespace: 'shop', otherwise: redis(client), observe: [] })
    await losesPartition(await node.port('logs'), async () => {
      const [group = ''] = await client.keys('*group:readers')
      await client.hset(group, '0:owner', 'another')
    })
    await node.stop()
  })
})
