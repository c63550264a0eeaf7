/** A namespace that release 0.2 stored with a client whose `keyPrefix` it ignored. */
import { pathToFileURL } from 'node:url'
import { Redis } from 'ioredis'
import { describe, expect, test } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { queue, topic } from '../../../src/api/messaging.ts'
import { migrate, pendingMigrations } from '../../../src/api/migrations.ts'
import { engineSuiteWith, redisCluster, redisServer } from '../../../src/api/testing/engines.ts'
import { nodeOn, sendCommand } from '../../drivers/redis/fixture.ts'
import { holdfastCommand } from '../../tools/migrations/servers.ts'
import { builtRelease, releases } from '../stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const released = (path) =>
  import(pathToFileURL(`${builtRelease(releases[0.2])}/dist/${path}index.js`).href)
const record = { space: 'sagas', key: 'a', expected: 'absent', value: '1' }

async function oldNode(url, namespace = 'shop') {
  const [{ holdfast }, drivers] = await Promise.all([released(''), released('drivers/redis/')])
  const client = new Redis(url, { lazyConnect: true, keyPrefix: 'app:' })
  const node = holdfast({ namespace, otherwise: drivers.redis(client), observe: [] })
  return { node, [Symbol.asyncDispose]: () => node.stop() }
}

engineSuite('redis', 'a key prefix that 0.2 ignored', () => {
  test('the keys stay without the prefix, and move once nothing uses them', {
    timeout: 900_000,
  }, async () => {
    await using server = await redisServer()
    const url = `${server.url}?keyPrefix=app:`
    const messaging = await released('messaging/')
    for (const namespace of ['shop', 'shop:2']) {
      await using old = await oldNode(server.url, namespace)
      await messaging.queue(old.node, 'orders').send('old')
      await messaging.topic(old.node, 'events').send('old')
      await (await old.node.port('records')).put(record)
    }
    const ofOther = (await sendCommand(server, 'KEYS *shop:2*')).sort()
    {
      await using shop = nodeOn(url, 'shop')
      await queue(shop.node, 'orders').send('new')
      await (await shop.node.port('cache')).put('prices', 'soap', '1', 600_000)
      await (await shop.node.port('registry')).list('')
      await (await shop.node.port('leases')).acquire({ name: 'a', ttlMs: 600_000, attemptId: 'a' })
      expect(shop.named('serverSettingUnsafe')).toMatchObject([
        { setting: 'keyPrefix', change: expect.stringContaining('holdfast migrate') },
      ])
      expect(await pendingMigrations(redis(url), { namespace: 'shop' })).toEqual([
        'stores/key-prefix',
      ])
      await expect(migrate(redis(url), { namespace: 'shop', waitMs: 0 })).rejects.toThrow(
        'stop all its processes',
      )
      expect(await sendCommand(server, 'KEYS app:*')).toEqual([])
    }

    expect(holdfastCommand(['migrate', url, '--namespace', 'shop']).stdout).toBe(
      'applied stores/key-prefix\n',
    )
    const left = (await sendCommand(server, 'KEYS *')).filter(
      (key) => !/^app:|format:4:shop/.test(key),
    )
    expect(left.sort()).toEqual(ofOther)

    await using shop = nodeOn(url, 'shop')
    const got = []
    queue(shop.node, 'orders').consume((body) => void got.push(body), { concurrency: 1 })
    topic(shop.node, 'events')
      .group('mail')
      .consume((body) => void got.push(body), { concurrency: 1 })
    await shop.node.start()
    await expect.poll(() => got.toSorted()).toEqual(['new', 'old', 'old'])
    expect(await (await shop.node.port('records')).get('sagas', 'a')).toMatchObject({ value: '1' })
    expect(shop.named('serverSettingUnsafe')).toEqual([])

    await using late = await oldNode(server.url)
    await expect(late.node.port('queues')).rejects.toMatchObject({ code: 'format-too-new' })
    await using bare = nodeOn(server.url, 'shop')
    await expect(bare.node.port('queues')).rejects.toThrow('were moved under the keyPrefix "app:"')
  })

  test('on a cluster, a move that was interrupted blocks starts and is finished by the next run', async () => {
    await using cluster = await redisCluster({ replicas: 0 })
    const bare = cluster.servers[0].url
    const url = `${bare}?keyPrefix=app:`
    {
      await using old = nodeOn(bare, 'shop')
      await topic(old.node, 'events').send('old')
      await (await old.node.port('records')).put(record)
    }
    const mark = '{holdfast:format:4:shop:}'
    const { port } = await cluster.primaryOf(mark)
    const admin = new Redis(port, '127.0.0.1')
    await admin.mset(mark, 2, `${mark}:keys`, 'moving app:').finally(() => admin.disconnect())
    await using shop = nodeOn(url, 'shop')
    await expect(shop.node.port('records')).rejects.toThrow('are being moved')
    expect(await migrate(redis(url), { namespace: 'shop' })).toEqual(['stores/key-prefix'])
    expect(await (await shop.node.port('records')).get('sagas', 'a')).toMatchObject({ value: '1' })
    expect(await topic(shop.node, 'events').group('mail').stats()).toMatchObject({ waiting: 1 })
  })
})
