/** The stored format of Redisson's locks. `redisson.long.test.ts` contends with Redisson itself. */
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { lock, readWriteLock, semaphore } from '../../../src/api/coordination.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { zookeeper } from '../../../src/api/drivers/zookeeper.ts'
import {
  type EngineServer,
  engineSuiteWith,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { heldKeys } from '../shared/existing-locks/cases.ts'

const javaThread = '0b5f7c3e-55d1-4c0a-9d56-7e2f8a1b9c44:1'

engineSuiteWith(describe, { controlled: true })('redis', 'a lock in the format of Redisson', () => {
  let server: EngineServer
  beforeAll(async () => {
    server = await redisServer()
  })
  afterAll(() => server.stop())

  function connect(options = {}): Redis {
    const client = new Redis(server.url, options)
    onTestFinished(() => client.disconnect())
    return client
  }

  function open() {
    const existing = { order: { format: 'redisson', key: 'order:{key}' } } as const
    const node = holdfast({
      namespace: 'shop',
      leases: redis(connect({ keyPrefix: 'app:' }), { existing }),
    })
    onTestFinished(() => node.stop())
    return node
  }

  test('is an expiring hash under the exact name, and publishes its release', async () => {
    const [client, subscriber] = [connect(), connect()]
    await subscriber.subscribe('redisson_lock__channel:{order:订单:7}')
    const published = new Promise((resolve) => subscriber.on('message', (_, text) => resolve(text)))
    await lock(open(), 'order', { fence: false }).run('订单:7', async () => {
      expect(await client.hvals('order:订单:7')).toEqual(['1'])
      expect(await client.pttl('order:订单:7')).toBeGreaterThan(0)
    })
    expect(await published).toBe('0')
    expect(await client.exists('order:订单:7')).toBe(0)
  })

  test('respects, lists and evicts a foreign holder, and leaves other data alone', async () => {
    const [client, node] = [connect(), open()]
    const orders = lock(node, 'order', { fence: false })
    await client.multi().hset('order:1', javaThread, 2).pexpire('order:1', 600_000).exec()
    await client.hset('order:2', 'cents', 900)
    expect(await orders.tryAcquire(1)).toBeUndefined()
    expect(await heldKeys(orders)).toEqual(['1'])
    await lock(node, 'own').run('1', async () => {
      const { inspection } = await node.port('leases')
      const first = await inspection.list('lock/')
      expect(first.names).toEqual(['lock/own/1'])
      expect(await inspection.list('lock/', { after: first.next })).toEqual({
        names: ['lock/order/1'],
      })
    })
    await expect(orders.acquire('2')).rejects.toThrow('holds other data')
    expect([await orders.evict('1'), await orders.evict('2')]).toEqual([true, false])
    expect(await client.keys('order:*')).toEqual(['order:2'])
  })

  test('a repeated attempt keeps its lease, and a lost lease cannot touch the next', async () => {
    const store = await open().port('leases')
    const request = { name: 'lock/order/3', attemptId: 'a', ttlMs: 60_000 }
    const { lease } = await store.acquire(request)
    expect((await store.acquire(request)).lease).toBeDefined()
    await store.release(lease, { ...request, attemptId: 'ab', holder: 'next' })
    await expect(store.renew(lease, 60_000)).rejects.toMatchObject({ code: 'lease-lost' })
    expect(await store.release(lease)).toEqual({ held: false })
    expect(await store.read(request.name)).toMatchObject([
      { holder: 'next', heldMs: expect.any(Number) },
    ])
    await store.withdraw(request.name, 'ab')
    expect(await store.read(request.name)).toEqual([])
  })

  test('makes a busy process pause for other waiters, because it has no wait queue', async () => {
    expect((await open().port('leases')).capabilities.preventsStarvation).toBe(false)
  })

  test.each([
    ['set fence: false', (node) => lock(node, 'order').acquire('1')],
    [
      'remove the option fair',
      (node) => lock(node, 'order', { fence: false, fair: true }).acquire('1'),
    ],
    ['only exclusive locks', (node) => semaphore(node, 'order', { permits: 2 }).acquire('1')],
    ['use lock()', (node) => readWriteLock(node, 'order').read.acquire('1')],
    ['200 characters', (node) => lock(node, 'order', { fence: false }).acquire('k'.repeat(201))],
  ])('refuses what it cannot share: %s', async (remedy, call) => {
    await expect(call(open())).rejects.toThrow(remedy)
  })

  test.each([
    ['{key} exactly once', redis, { format: 'redisson', key: 'order:{id}' }],
    ['redisson', redis, { format: 'curator', key: '/{key}' }],
    ['expected an object', redis, 'order:{key}'],
    ['starts with "/"', zookeeper, { format: 'curator', key: 'order/{key}' }],
    ['no empty', zookeeper, { format: 'curator', key: '/order/{key}/' }],
  ])('refuses a wrong entry before it connects: %s', (remedy, driver, order) => {
    const url = `${driver.name}://127.0.0.1:${server.port}`
    expect(() => driver(url, { existing: { order } })).toThrow(remedy)
  })
})
