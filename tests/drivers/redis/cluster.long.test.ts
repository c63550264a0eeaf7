/** Every port on a Redis Cluster: where the data lies, and what happens while a slot migrates. */
import { setTimeout as delay } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { queue, topic } from '../../../src/api/messaging.ts'
import { pendingMigrations } from '../../../src/api/migrations.ts'
import {
  engineSuiteWith,
  type RedisClusterGroup,
  redisCluster,
  redisServer,
} from '../../../src/api/testing/engines.ts'
import { redisCommand } from '../../../src/testing/engines/redis/redis-command.ts'
import { nodeOn, numbers, problemsOf, sendCommand } from './fixture.ts'
import { clients, conformsOn } from './profiles.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const eventually = (check) => vi.waitFor(check, { timeout: 60_000 })

// The ports that have code of their own for a cluster. `profiles.long.test.ts` has all cases.
conformsOn('records and caches on a Redis Cluster', {
  async start() {
    const cluster = await redisCluster({ replicas: 0 })
    return { cluster, url: cluster.servers[0].url, stop: cluster.stop }
  },
  applies: (port, title) => ['records', 'cache'].includes(port) && !title.includes('a take whose'),
})

engineSuite('redis', 'a Redis Cluster', () => {
  let cluster: RedisClusterGroup
  let url: string
  beforeAll(async () => {
    cluster = await redisCluster({ replicas: 0 })
    url = cluster.servers[0].url
  })
  afterAll(() => cluster.stop())
  const keysOnEach = (pattern) =>
    Promise.all(cluster.servers.map((one) => sendCommand(one, `KEYS ${pattern}`)))

  const entries = {
    ioredis: () => clients.ioredis.cluster(url, {}, { keyPrefix: 'app:' }),
    'node-redis': () => clients['node-redis'].cluster(url, {}, { keyPrefix: 'app:' }),
    url: () => `${url}?keyPrefix=app:`,
  }

  test.each(Object.keys(entries))(
    'through %s, data spreads over all primaries and survives slot migrations',
    async (name) => {
      await using shop = nodeOn(entries[name](), name)
      const { node } = shop
      const [records, cache] = [await node.port('records'), await node.port('cache')]
      const got = []
      const queues = numbers(12).map((at) => queue(node, `orders-${at}`))
      const events = topic(node, 'events')
      queues[0].consume((body) => void got.push(`order ${body}`), { concurrency: 4 })
      events.group('mail').consume((body) => void got.push(`event ${body}`), { concurrency: 4 })
      await node.start()
      const keys = numbers(200).map((at) => `key-${String(at).padStart(3, '0')}`)
      await Promise.all([
        ...queues.slice(1).map((one) => one.send('waits')),
        ...keys.map((key, at) =>
          records.put({
            space: 'sagas',
            key,
            expected: 'absent',
            value: '1',
            dueInMs: at < 50 ? 0 : 600_000,
          }),
        ),
        ...keys.map((key) => cache.put('prices', key, '1', 600_000)),
        ...keys.map((key) => events.send(key, { key })),
      ])
      for (const kind of [
        `{${name}:queue`,
        '{holdfast:records-',
        '{holdfast:partition-',
        'holdfast:cache',
      ]) {
        const found = await keysOnEach(`app:${kind}*`)
        expect(
          found.filter((some) => some.some((key) => key.includes(`${name}:`))),
          kind,
        ).toHaveLength(3)
      }

      const moved = [`{${name}:queue:orders-0}`, `{${name}:log:events}`]
      for (const kind of ['partition-0', 'records-0']) {
        moved.push((await keysOnEach(`app:{holdfast:${kind}:*:${name}:*`)).flat()[0])
      }
      const calls = []
      for (const tag of moved) {
        await cluster.moveSlot(tag, async () => {
          calls.push(queues[0].send(tag), records.list('sagas', { limit: 150 }))
          calls.push(...keys.slice(0, 40).map((key) => events.send(tag + key, { key })))
          await delay(100)
        })
      }
      const pages = (await Promise.all(calls)).filter(Array.isArray)
      expect(pages.map((page) => page.map(({ key }) => key))).toEqual(
        moved.map(() => keys.slice(0, 150)),
      )
      await eventually(() => expect(new Set(got).size).toBe(200 + 4 * 41))
      expect(got).toHaveLength(200 + 4 * 41)
      const taken = await records.take('sagas', { limit: 100, holdMs: 60_000 })
      expect(taken.records.map(({ key }) => key).sort()).toEqual(keys.slice(0, 50))
      expect(taken.nextInMs).toBeGreaterThan(50_000)
      expect([...shop.named('backgroundFailed'), ...shop.named('storeEmptied')]).toEqual([])
    },
  )

  test('a script does not begin on a migrating slot, where it could fail halfway', async () => {
    await using shop = nodeOn(url, 'halfway')
    const records = await shop.node.port('records')
    const write = { space: 'sagas', key: 'a', value: '1', dueInMs: 0, expiresInMs: 600_000 }
    const expected = await records.put({ ...write, expected: 'absent' })
    // All keys of its bucket exist and stay on the source, and the deletion empties four of them.
    const [versions] = (await keysOnEach('{holdfast:records-*:halfway:*versions')).flat()
    const source = await cluster.primaryOf(versions)
    const slot = `CLUSTER SETSLOT ${await sendCommand(source, `CLUSTER KEYSLOT ${versions}`)}`
    await sendCommand(
      source,
      `${slot} MIGRATING ${await sendCommand(
        cluster.servers.find((one) => one !== source),
        'CLUSTER MYID',
      )}`,
    )
    const deleted = records.put({ space: 'sagas', key: 'a', expected, expiresInMs: 0 })
    expect(await Promise.race([deleted, delay(200, 'waits')])).toBe('waits')
    await sendCommand(source, `${slot} STABLE`)
    expect(await deleted).toBeGreaterThan(expected)
  })

  test('data that was copied from a single server stays readable', async () => {
    await using single = await redisServer()
    const write = { space: 'sagas', key: 'a', expected: 'absent', value: '1' }
    {
      await using old = nodeOn(single.url, 'copied')
      await topic(old.node, 'events').send('old')
      await queue(old.node, 'orders').send('old')
      await (await old.node.port('records')).put(write)
    }
    for (const key of await sendCommand(single, 'KEYS *')) {
      const { host, port } = await cluster.primaryOf(key)
      await redisCommand(single.port, 'MIGRATE', host, String(port), key, '0', '60000')
    }
    await using shop = nodeOn(url, 'copied')
    const got = []
    topic(shop.node, 'events')
      .group('mail')
      .consume((body) => void got.push(body), { concurrency: 1 })
    queue(shop.node, 'orders').consume((body) => void got.push(body), { concurrency: 1 })
    await shop.node.start()
    await eventually(() => expect(got).toEqual(['old', 'old']))
    expect(await (await shop.node.port('records')).list('sagas', { limit: 9 })).toMatchObject([
      { key: 'a' },
    ])
  })

  test('migrate and examine take the URL of any server, and examine names each primary', async () => {
    expect(await pendingMigrations(redis(url), { namespace: 'test' })).toEqual([])
    const lonely = (await problemsOf(url)).filter(
      ({ setting }) => setting === 'the number of replicas',
    )
    expect(lonely.map(({ server }) => server).sort()).toEqual(
      cluster.servers.map(({ host, port }) => `${host}:${port}`).sort(),
    )
    expect(await problemsOf(`${url}?keyPrefix={app}`)).toContainEqual(
      expect.objectContaining({ setting: 'keyPrefix', severity: 'warning' }),
    )
    await using shop = nodeOn(`${url}?keyPrefix={}`)
    await expect(shop.node.port('queues')).rejects.toThrow('empty hash tag')
  })
})
