/** Locks that are shared with the real Redisson. */
import { setTimeout as sleep } from 'node:timers/promises'
import { createClient } from 'redis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { engineSuiteWith, redisCluster, redisServer } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { existingLockCases } from '../shared/existing-locks/cases.ts'
import { javaPeer } from '../shared/existing-locks/peers.ts'
import { sendCommand } from './fixture.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

async function startCluster() {
  const { servers, stop } = await redisCluster({ replicas: 0 })
  return { url: servers[0].url, stop }
}

for (const [mode, startServer] of Object.entries({ single: redisServer, cluster: startCluster })) {
  engineSuite('redisson', `a lock shared with Redisson (${mode})`, () => {
    existingLockCases({
      driver: redis,
      format: 'redisson',
      template: 'order:{key}',
      startServer,
      startPeer: (url, folder) => javaPeer('redisson', folder, [url, mode]),
    })
  })
}

engineSuite('redis', 'a lock in the format of Redisson, on several servers', () => {
  function open(client, options = {}) {
    const existing = { order: { format: 'redisson', key: 'order:{key}' } } as const
    return holdfast({ namespace: 'shop', leases: redis(client, { existing, ...options }) })
  }

  test.each([
    ['ioredis', (url) => url],
    ['node-redis', (url) => createClient({ url })],
  ])('a waiter on %s follows the shard channel to another primary', async (_, connect) => {
    const cluster = await redisCluster({ replicas: 0 })
    onTestFinished(cluster.stop)
    await using node = open(connect(cluster.servers[0].url))
    const store = await node.port('leases')
    const request = { name: 'lock/order/1', attemptId: 'holder', ttlMs: 600_000 }
    await store.acquire(request)
    let wakes = 0
    const line = { fair: false, wake: () => void wakes++ }
    async function expectWakeUp(): Promise<void> {
      await store.acquire({ ...request, attemptId: 'waiter', line })
      await sleep(1_000) // A new subscription also wakes it.
      wakes = 0
      const primary = await cluster.primaryOf('order:1')
      const publish = () => sendCommand(primary, 'SPUBLISH redisson_lock__channel:{order:1} 0')
      await expect.poll(publish, { timeout: 10_000 }).toBe(1)
      await expect.poll(() => wakes, { timeout: 10_000 }).toBeGreaterThan(0)
    }
    await expectWakeUp()
    await cluster.moveSlot('order:1')
    await expectWakeUp()
  })

  test('confirmedBy grants it only with a replica', async () => {
    await using primary = await redisServer({ settings: { 'repl-diskless-sync-delay': '0' } })
    await using replica = await redisServer()
    await using node = open(primary.url, { confirmedBy: 1 })
    const orders = lock(node, 'order', { fence: false })
    await expect(orders.tryAcquire('1')).rejects.toThrow('confirmedBy')
    await sendCommand(replica, `REPLICAOF 127.0.0.1 ${primary.port}`)
    const isReplicated = () => sendCommand(replica, 'EXISTS order:1')
    expect(await orders.run('1', isReplicated, { waitMs: 30_000 })).toBe(1)
  })
})
