/** What the scripts of release 0.3 have left in Redis. */
import { Redis } from 'ioredis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { silentObserver } from '../../../src/api/observability.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, redisServer } from '../../../src/api/testing/engines.ts'
import { importEntry } from '../entry-point.mjs'
import { builtRelease, releases } from '../stores.mjs'

const plain = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const take = { lease: 'L', ttlMs: 600_000, pins: false, after: '', limit: 1 }
const end = (inMs: number) => ({ to: 'end', inMs, status: 'failed', result: '' })
const tags = { customer: 'c/7 "ä😀"', 0: '1' }

async function openBoth() {
  const released = await importEntry(builtRelease(releases['0.3']), 'drivers/redis')
  const [server, runtime] = [await redisServer(), nodeRuntime()]
  const admin = new Redis(server.url)
  onTestFinished(async () => {
    admin.disconnect()
    await runtime.close()
    await server.stop()
  })
  async function open(driver, namespace = 'test') {
    const context = { runtime, namespace, observer: silentObserver, ports: ['jobs'] }
    const { jobs, close } = await driver(server.url).open(context)
    onTestFinished(close)
    await jobs.declare('a', 'job')
    return jobs
  }
  async function collection(namespace: string) {
    const transfer = await redis(server.url).transfer({
      runtime,
      namespace,
      observer: silentObserver,
    })
    onTestFinished(transfer.close)
    await transfer.prepare(['jobs'])
    return transfer.collections.jobs
  }
  return {
    admin,
    old: await open(released.redis),
    store: await open(redis),
    collection,
    openNew: (namespace: string) => open(redis, namespace),
  }
}

engineSuiteWith(describe, { controlled: true })('redis', 'jobs that 0.3 has left in Redis', () => {
  test('the tags of jobs that it has deleted are swept, in one pass', async () => {
    const { admin, old, store, openNew } = await openBoth()
    async function leaveTags(id: string): Promise<void> {
      await store.add('a', [{ ...plain, id, tags }])
      await old.exchange('a', { writes: [{ id, move: end(0) }], tends: true })
      expect(await admin.keys('*:tags')).toHaveLength(1)
    }
    await leaveTags('x')
    const page = { tags, status: 'failed', fromMs: 0, toMs: 9e15, isNewestFirst: false, limit: 9 }
    expect((await store.list('a', page)).jobs).toEqual([])
    await store.exchange('a', { writes: [], tends: true })
    expect(await admin.keys('*:tags')).toEqual([])

    await leaveTags('y')
    await (await openNew('test')).exchange('a', { writes: [], tends: true })
    expect(await admin.keys('*:tags')).toHaveLength(1)
  }, 900_000)

  test('jobs that 0.3 wrote are copied whole', async () => {
    const { old, store, collection, openNew } = await openBoth()
    const ids = ['running', 'failed', 'late', 'urgent', 'debounced']
    const debounced = { ...plain, delayMs: 600_000, debounce: { key: 'k', delayMaxMs: 900_000 } }
    await old.add(
      'a',
      ids.slice(0, 3).map((id) => ({ ...plain, id, entry: { key: 'ä', value: id } })),
    )
    await old.exchange('a', { writes: [{ id: 'failed', progress: '1', move: end(600_000) }], take })
    await old.add('a', [
      { ...plain, id: 'urgent', priority: 9 },
      { ...debounced, id: 'debounced' },
    ])

    const [source, target] = [await collection('test'), await collection('copy')]
    for (let page = await source.read('a'); ; page = await source.read('a', page.next)) {
      await target.write('a', page.items)
      if (page.next === undefined) break
    }
    const copy = await openNew('copy')
    expect(await copy.get('a', ids)).toEqual(await store.get('a', ids))
    expect(await copy.journal('a', 'failed', 0, 9)).toEqual([{ key: 'ä', value: 'failed' }])
    expect(
      await copy.add('a', [
        { ...plain, id: 'new' },
        { ...debounced, id: 'repeat' },
      ]),
    ).toEqual([{ outcome: 'added' }, { outcome: 'debounced', id: 'debounced' }])
    const { taken } = await copy.exchange('a', { writes: [], take: { ...take, limit: 9 } })
    expect(taken.map(({ id }) => id)).toEqual(['urgent', 'late', 'new'])
  }, 900_000)
})
