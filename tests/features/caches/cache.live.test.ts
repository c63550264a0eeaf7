/** Caches on real engines: a stampede of four processes, the death of a loader, and a server that is paused or killed. */
import { fork } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Redis } from 'ioredis'
import { describe, expect, it, onTestFinished } from 'vitest'
import { cache, lru } from '../../../src/api/data.ts'
import { memcached } from '../../../src/api/drivers/memcached.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { engineSuiteWith, memcachedServer, redisServer } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'

const patiently = { timeout: 90_000 }
const engineSuite = engineSuiteWith(describe, { controlled: true })

async function stampede(engine: string): Promise<void> {
  const heard: Record<string, unknown>[] = []
  const all = (field: string) => heard.flatMap((message) => message[field] ?? [])
  const until = (field: string, count: number) =>
    expect.poll(() => all(field).length, patiently).toBeGreaterThanOrEqual(count)
  const program = new URL('reader.live-child.mjs', import.meta.url)
  const children = [1, 2, 3, 4].map(() =>
    fork(program, ['--otherwise', engine], { execArgv: [] }).on('message', (message) =>
      heard.push(Object(message)),
    ),
  )
  async function missTogether(key: string): Promise<void> {
    heard.length = 0
    for (const child of children) child.send({ key })
    await until('missed', children.length)
    await until('loading', 1)
    for (const child of children) child.send({ value: key })
    await until('values', 250 * children.length)
    expect([all('loading').length, ...new Set(all('values'))]).toEqual([1, key])
  }
  try {
    await until('ready', 4)
    await missTogether('first')
    children[0]?.send({ key: 'second', by: 'hasty' })
    await until('loading', 2)
    children.shift()?.removeAllListeners('message').kill('SIGKILL')
    await missTogether('second')
  } finally {
    for (const child of children) child.kill('SIGKILL')
  }
}
const oneLoad = 'CS-1: 1,000 misses in four processes cause one load, and its death one more'

it(`${oneLoad}, on SQLite`, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-cache-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  await stampede(`sqlite:${join(folder, 'cache.db')}`)
})

for (const [engine, start, driverOf] of [
  ['redis', redisServer, (url: string) => redis(new Redis(url, { lazyConnect: true }))],
  ['memcached', memcachedServer, (url: string) => memcached(new URL(url).host)],
] as const) {
  engineSuite(engine, `a cache on ${engine}`, () => {
    it(oneLoad, async () => {
      await using server = await start()
      await stampede(server.url)
    })

    it('CO-5, CS-5: near copies go while the server is paused or dead, and the source answers', async () => {
      await using server = await start()
      await using node = holdfast({
        namespace: 'test',
        otherwise: driverOf(server.url),
        observe: [],
      })
      let row = 0
      const rows = cache(node, 'rows', {
        freshMs: 3_600_000,
        near: lru({ entriesMax: 10 }),
        load: async () => row,
      })
      for (const [fault, repair] of [
        ['pause', 'resume'],
        ['kill', 'restart'],
      ] as const) {
        const { nearHits } = rows.stats()
        await expect
          .poll(() => rows.get(fault).then(() => rows.stats().nearHits), patiently)
          .toBeGreaterThan(nearHits)
        await server[fault]()
        row += 1
        await expect.poll(() => rows.get(fault), patiently).toBe(row)
        await server[repair]()
      }
    })
  })
}

engineSuite('redis', 'a Redis that evicts', () => {
  it('CO-5: serves caches and nothing else, and a flush empties the near tier', async () => {
    await using server = await redisServer()
    const client = new Redis(server.url).on('error', () => {})
    onTestFinished(() => client.disconnect())
    await client.config('SET', 'maxmemory', '64mb')
    await client.config('SET', 'maxmemory-policy', 'allkeys-lru')
    await using mixed = holdfast({ namespace: 'test', otherwise: redis(client) })
    await expect(mixed.port('cache')).rejects.toMatchObject({ code: 'configuration' })
    await using node = holdfast({ namespace: 'test', cache: redis(client) })
    const rows = cache(node, 'rows', {
      freshMs: 3_600_000,
      timeoutMs: 600_000,
      near: lru({ entriesMax: 10 }),
    })
    await rows.set('a', 1)
    await expect
      .poll(() => rows.get('a').then(() => rows.stats().nearHits), patiently)
      .toBeGreaterThan(3)
    await client.flushall()
    await expect.poll(() => rows.get('a'), patiently).toBeUndefined()
  })
})

engineSuite('redis', 'a cache on a busy Redis', () => {
  const keys = Array.from({ length: 1_000 }, (_, index) => `key ${index}`)
  const lasting = { freshMs: 3_600_000, timeoutMs: 600_000 }

  it('fills in batches, serves reads when it is full, and removes what it could not replace', async () => {
    await using server = await redisServer()
    const client = new Redis(server.url).on('error', () => {})
    onTestFinished(() => client.disconnect())
    await using node = holdfast({ namespace: 'test', cache: redis(client), observe: [] })
    let row = 1
    const loadAll = async (missing: string[]) => new Map(missing.map((key) => [key, row]))
    const rows = cache(node, 'rows', { ...lasting, loadAll })
    await rows.get('connect')
    await client.config('RESETSTAT')
    await rows.getAll(keys)
    const calls = [...(await client.info('commandstats')).matchAll(/cmdstat_eval\w*:calls=(\d+)/g)]
    expect(calls.reduce((sum, [, count]) => sum + Number(count), 0)).toBeLessThanOrEqual(10)

    await client.config('SET', 'maxmemory', '1')
    row = 2
    expect([await rows.get('new'), await rows.get('key 1')]).toEqual([2, 1])
    await expect(rows.set('key 1', 2)).rejects.toMatchObject({ outcome: 'not-applied' })
    await expect.poll(() => client.keys('*key 1'), patiently).toEqual([])
  })

  it('keeps a burst of changes in its log, and trims them when they are old', async () => {
    await using server = await redisServer()
    const client = new Redis(server.url).on('error', () => {})
    onTestFinished(() => client.disconnect())
    await using node = holdfast({ namespace: 'test', cache: redis(client), observe: [] })
    const store = await node.port('cache')
    await store.changes?.('rows', undefined)
    const [log = ''] = await client.keys('*changes')
    await client.del(log)
    await Promise.all(keys.map((_, index) => client.xadd(log, `1-${index}`, 'keys', '[]')))
    await Promise.all([...keys, ...keys].map((key) => store.drop('rows', [key])))
    expect((await store.changes?.('rows', '1-999'))?.keys).toHaveLength(2_000)
    expect((await store.changes?.('rows', '1-500'))?.keys).toBe('all')
  })
})
