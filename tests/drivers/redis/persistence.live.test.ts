/** In production, a Redis that would forget gets no new work. */
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { job } from '../../../src/api/jobs.ts'
import { queue, topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, redisServer } from '../../../src/api/testing/engines.ts'
import { saga } from '../../../src/api/transactions.ts'
import { holdfast, refuse } from '../../../src/index.ts'
import { sendCommand } from './fixture.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const forgetful = { settings: { appendonly: 'no' } }
const nodeOn = (url, options = {}) =>
  holdfast({ namespace: 'shop', otherwise: redis(url, options), observe: [] })

beforeEach(() => void vi.stubEnv('NODE_ENV', 'production'))
afterEach(() => void vi.unstubAllEnvs())

engineSuite('redis', 'Redis without an append-only file or a replica', () => {
  test('refuses new work until it is corrected, and the pass outlasts the setting', async () => {
    await using server = await redisServer(forgetful)
    await using node = nodeOn(server.url)
    const order = saga(node, 'order', { version: 1 }).step('pay', { run: () => 1, pivot: true })
    const sends = [
      () => job(node, 'mail').begin(1),
      () => queue(node, 'orders').send(1),
      () => topic(node, 'events').send(1),
      () => order.run(1, { id: 'a' }),
    ]
    await node.start()
    for (const send of sends) {
      await expect(send()).rejects.toMatchObject({
        code: 'configuration',
        message: expect.stringContaining('acceptDataLoss'),
      })
    }
    await sendCommand(server, 'CONFIG SET appendonly yes')
    for (const send of sends) await send()

    await sendCommand(server, 'CONFIG SET appendonly no')
    await using later = nodeOn(server.url)
    await queue(later, 'orders').send(2)
  })

  test('lets a consumer finish what another process was allowed to send', async () => {
    await using server = await redisServer(forgetful)
    await using sender = nodeOn(server.url, { acceptDataLoss: true })
    await topic(sender, 'events').send(1)
    await using node = nodeOn(server.url)
    const group = topic(node, 'events').group('mail')
    group.consume(() => refuse('no address'))
    await node.start()
    await expect.poll(async () => (await group.stats()).dead).toBe(1)
    await expect(topic(node, 'events').send(2)).rejects.toThrow('appendonly')
  })

  test('goes on if the server hides its settings', async () => {
    await using server = await redisServer(forgetful)
    await sendCommand(server, 'ACL SETUSER default -info -config')
    await using node = nodeOn(server.url)
    await queue(node, 'orders').send(1)
  })
})
