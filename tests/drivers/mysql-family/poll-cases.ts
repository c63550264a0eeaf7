/** The reads that MySQL and MariaDB save: the shared poll, and the claims of a cache. */
import { expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { tellAll } from '../../../src/core/observability/observer.ts'
import { driverOn } from './conformance.ts'
import { ids, type JobsOnServer, newJob, statusOf, takeOf } from './jobs.ts'

const patiently = { interval: 20, timeout: 30_000 }

export function pollCases({ engine, open }: JobsOnServer): void {
  async function openStores(namespace: string) {
    const { pool } = await open({ connectionLimit: 1 })
    const context = { runtime: nodeRuntime(), namespace, observer: tellAll([]) }
    const stores = await driverOn(engine)(pool).open(context)
    onTestFinished(() => stores.close())
    return { ...stores, pool }
  }

  test('answers an idle worker without a procedure, and finds the job of another process', async () => {
    const { jobs, pool } = await openStores('idle')
    const other = await openStores('idle')
    await jobs.declare('a', 'job')
    const poll = () => jobs.exchange('a', { writes: [], tends: true, take: takeOf(9) })
    const calls = () => statusOf(pool, 'session', 'Com_call_procedure')
    async function callsOfPoll(): Promise<number> {
      const before = await calls()
      await poll()
      return (await calls()) - before
    }
    await expect.poll(callsOfPoll, patiently).toBe(0)
    await other.jobs.declare('a', 'job')
    await other.jobs.add('a', [newJob('later', { delayMs: 600_000 })])
    expect((await poll()).nextInMs).toBeGreaterThan(500_000)
    await other.jobs.add('a', [newJob('now')])
    expect(ids((await poll()).taken)).toEqual(['now'])
  })

  test.each(['free', 'filled', 'held', 'filled-free', 'free-held', 'free-alsofree'])(
    'a cache grants only the free keys of a batch: %s',
    async (batch) => {
      const keys = batch.split('-')
      const { cache } = await openStores(batch)
      const claim = (key: string) => cache.read('c', key, { ttlMs: 600_000, staleMs: 0 })
      await cache.put('c', 'filled', 'value', 600_000)
      await claim('held')
      const answers = await Promise.all(keys.map(claim))
      expect(answers.map(({ value, right }) => [value, right !== undefined])).toEqual(
        keys.map((key) => [key === 'filled' ? 'value' : undefined, key.endsWith('free')]),
      )
    },
  )

  test('reads only the registry entries of a watched prefix', async () => {
    const { registry, pool } = await openStores('prefixes')
    const session = await registry.openSession({ ttlMs: 600_000, owner: 'me' })
    onTestFinished(() => session.close())
    await session.register('m/own', 'x'.repeat(4_000))
    const { incarnation } = (await registry.list('m/'))[0]
    const others = Array.from({ length: 500 }, (_, n) => ['8:prefixes:', `z/${n}`, '', incarnation])
    await pool.query('insert into holdfast_registry_entry values ?', [others])
    expect(await registry.list('z/')).toHaveLength(500)
    const reads = () => statusOf(pool, 'session', 'Handler_read_next')
    const before = await reads()
    for await (const news of registry.watch('m/', new AbortController().signal)) {
      expect(news.entries).toEqual([{ key: 'm/own', value: 'x'.repeat(4_000), incarnation }])
      break
    }
    expect((await reads()) - before).toBeLessThan(100)
  })
}
