/** A cache on several servers of which one fails, and bursts from two processes on SQL engines. */
import { describe, expect, it } from 'vitest'
import { cache } from '../../../src/api/data.ts'
import { mariadb } from '../../../src/api/drivers/mariadb.ts'
import { memcached } from '../../../src/api/drivers/memcached.ts'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import {
  engineSuiteWith,
  mariadbServer,
  memcachedServer,
  mysqlServer,
  postgresServer,
  redisCluster,
} from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const keys = Array.from({ length: 600 }, (_, index) => `key ${index}`)

async function expectPartialOutage(driver, servers) {
  await using node = holdfast({ namespace: 'test', cache: driver, observe: [] })
  let row = 'cached'
  const rows = cache(node, 'rows', { freshMs: 3_600_000, timeoutMs: 60_000, load: async () => row })
  await rows.warm(keys)
  const store = await node.port('cache')
  const address = store.servers().find((name) => name !== store.serverOf('rows', ''))
  const server = servers.find(({ port }) => address.endsWith(`:${port}`))
  const expected = keys.map((key) =>
    store.serverOf('rows', key) === address ? 'loaded' : 'cached',
  )
  expect(new Set(expected).size).toBe(2)
  await server.kill()
  row = 'loaded'
  expect(await rows.getAll(keys)).toEqual(expected)
  expect(await Promise.all(keys.map((key) => rows.get(key)))).toEqual(expected)
  const lost = keys[expected.indexOf('loaded')]
  const { position } = await store.changes('rows', undefined)
  await expect(store.drop('rows', [lost])).rejects.toMatchObject({ outcome: 'not-applied' })
  expect((await store.changes('rows', position)).keys).toEqual([lost])
}

engineSuite('memcached', 'two memcached servers', () => {
  it('only the keys of the dead one are loaded', async () => {
    await using one = await memcachedServer({ args: [] })
    await using two = await memcachedServer({ args: [] })
    await expectPartialOutage(memcached([one, two].map(({ url }) => new URL(url).host)), [one, two])
  })
})

engineSuite('redis', 'a Redis Cluster', () => {
  it('only the keys of the dead shard are loaded', async () => {
    await using cluster = await redisCluster({ replicas: 0, downAfterMs: 120_000 })
    await expectPartialOutage(redis(cluster.servers[0].url), cluster.servers)
  })
})

for (const [engine, start, driver] of [
  ['postgres', postgresServer, postgres],
  ['mariadb', mariadbServer, mariadb],
  ['mysql', mysqlServer, mysql],
] as const) {
  engineSuite(engine, `batches on ${engine}`, () => {
    it('a value of the largest size is put and filled', async () => {
      await using server = await start()
      await using node = holdfast({ namespace: 'test', cache: driver(server.url), observe: [] })
      const store = await node.port('cache')
      const value = '"éa'.repeat(store.capabilities.valueMaxBytes / 4)
      const { right } = await store.read('large', 'filled', { ttlMs: 60_000, staleMs: 0 })
      await store.fill(right, value, 60_000)
      await store.put('large', 'put', value, 60_000)
      for (const key of ['filled', 'put'])
        expect((await store.read('large', key)).value === value).toBe(true)
    })

    it('CI-1: loads and changes in opposite orders fail no call, and leave no old value', async () => {
      await using server = await start()
      const events: string[] = []
      const options = { namespace: 'test', observe: [{ event: (name) => void events.push(name) }] }
      await using first = holdfast({ ...options, cache: driver(server.url) })
      await using second = holdfast({ ...options, cache: driver(server.url) })
      const table = new Map()
      const loadAll = async (missing) => new Map(missing.map((key) => [key, table.get(key) ?? 0]))
      const [one, two] = [first, second].map((node) =>
        cache(node, 'rows', { freshMs: 3_600_000, timeoutMs: 120_000, loadAll }),
      )
      for (let round = 1; round <= 8; round += 1) {
        await one.clear()
        const reads = [one.getAll(keys), two.getAll(keys.toReversed())]
        await one.get('pause')
        const writes = keys.map((key, index) => {
          table.set(key, round)
          return index % 2 ? one.set(key, round) : two.delete(key)
        })
        await Promise.all([...reads, ...writes])
        expect(new Set(await two.getAll(keys))).toEqual(new Set([round]))
      }
      expect(events.filter((name) => name.startsWith('cache'))).toEqual([])
    })
  })
}
