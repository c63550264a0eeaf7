/** The scripts of release 0.3 move and delete jobs that have output and tags. */
import { join } from 'node:path'
import { Redis } from 'ioredis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { redis } from '../../src/drivers/redis/index.ts'
import { silentObserver } from '../../src/observability/index.ts'
import { nodeRuntime } from '../../src/runtime/nodejs/index.ts'
import { engineSuiteWith, redisServer } from '../../src/testing/engines/index.ts'
import { builtRelease, releases } from '../golden/stores.mjs'

const plain = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const take = { lease: 'L', ttlMs: 600_000, pins: false, after: '', limit: 1 }
const end = (inMs: number) => ({ to: 'end', inMs, status: 'failed', result: '' })
const tags = { customer: 'c/7 "ä😀"', 0: '1' }

engineSuiteWith(describe, { controlled: true })('redis', 'jobs in Redis beside 0.3', () => {
  test('output and tags follow a job that 0.3 moves, and end with it', async () => {
    const released = await import(
      join(builtRelease(releases['0.3']), 'dist/drivers/redis/index.js')
    )
    const [server, runtime] = [await redisServer(), nodeRuntime()]
    const admin = new Redis(server.url)
    onTestFinished(async () => {
      admin.disconnect()
      await runtime.close()
      await server.stop()
    })
    async function open(driver) {
      const context = { runtime, namespace: 'test', observer: silentObserver, ports: ['jobs'] }
      const { jobs, close } = await driver(server.url).open(context)
      onTestFinished(close)
      await jobs.declare('a', 'job')
      return jobs
    }
    const [old, store] = [await open(released.redis), await open(redis)]
    async function state() {
      const page = { tags, fromMs: 0, toMs: 9e15, isNewestFirst: false, limit: 9 }
      const found: string[] = []
      for (const status of ['waiting', 'running', 'failed'])
        for (const job of (await store.list('a', { ...page, status })).jobs)
          found.push(`${job.id} ${status}`)
      return [found, (await store.get('a', ['x']))[0]?.tags, await store.output('a', 'x', 0, 9)]
    }
    const oldWrite = (write, tends = false) =>
      old.exchange('a', { writes: [{ id: 'x', ...write }], tends })

    await store.add('a', [{ ...plain, id: 'x', tags, priority: 1 }])
    await old.add(
      'a',
      [...'klm'].map((id) => ({ ...plain, id })),
    )
    await old.exchange('a', { writes: [], take })
    await store.exchange('a', { writes: [{ id: 'x', lease: 'L', output: ['one'] }] })
    expect(await state()).toEqual([['x running'], tags, ['one']])
    await oldWrite({ lease: 'L', clears: true, move: end(600_000) })
    expect(await state()).toEqual([['x failed'], tags, ['one']])
    await oldWrite({ move: { to: 'retry' } })
    expect(await state()).toEqual([['x waiting'], tags, ['one']])
    await oldWrite({ move: end(0) }, true)
    expect(await state()).toEqual([[], undefined, []])
    await old.add('a', [{ ...plain, id: 'x' }])
    expect(await state()).toEqual([[], undefined, []])

    expect(await admin.keys('*:tags')).toHaveLength(1)
    await store.exchange('a', { writes: [], tends: true })
    expect(await admin.keys('*:tags')).toEqual([])
  }, 900_000)
})
