/** What output, tags, unique keys and retention cost in Redis, counted in commands, and what they leave behind. */
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { redis } from '../../../../src/api/drivers/redis.ts'
import { silentObserver } from '../../../../src/api/observability.ts'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import { engineSuiteWith, redisServer } from '../../../../src/api/testing/engines.ts'

const plain = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
const take = { lease: 'L', ttlMs: 600_000, pins: false, after: '', limit: 1_000 }
const end = (inMs: number) => ({ to: 'end', inMs, status: 'completed', result: '' })
const range = (length: number) => Array.from({ length }, (_, index) => index)

engineSuiteWith(describe, { controlled: true })('redis', 'jobs in Redis', () => {
  let server: Awaited<ReturnType<typeof redisServer>>
  beforeAll(async () => {
    server = await redisServer()
  })
  afterAll(() => server?.stop())

  async function open() {
    const [admin, real] = [new Redis(server.url), nodeRuntime()]
    await admin.flushall()
    let skippedMs = 0
    const clock = { ...real.clock, monotonicMs: () => real.clock.monotonicMs() + skippedMs }
    const context = { runtime: { ...real, clock }, namespace: 'test', observer: silentObserver }
    const { jobs: store, close } = await redis(server.url).open({ ...context, ports: ['jobs'] })
    onTestFinished(async () => {
      admin.disconnect()
      await close()
      await real.close()
    })
    await store.declare('a', 'job')
    return {
      admin,
      store,
      exchange: (exchange) => store.exchange('a', { writes: [], ...exchange }),
      skipMs(durationMs: number) {
        skippedMs += durationMs
      },
      async add(prefix: string, count: number, tagsOf = (_: number) => undefined) {
        const jobs = range(count).map((at) => ({ ...plain, id: prefix + at, tags: tagsOf(at) }))
        while (jobs.length > 0) await store.add('a', jobs.splice(0, 1_000))
      },
      list: (tags, page = {}) =>
        store.list('a', {
          status: 'waiting',
          fromMs: 0,
          toMs: 9e15,
          isNewestFirst: true,
          limit: 100,
          tags,
          ...page,
        }),
      keys: async () => (await admin.keys('{holdfast:jobs:*:a}:*')).sort(),
      /** The commands that scripts send for the keys of the name. */
      async commandsOf(work: () => Promise<unknown>): Promise<string[][]> {
        const monitor = await admin.monitor()
        const commands: string[][] = []
        const ended = new Promise<string[][]>((resolve) =>
          monitor.on('monitor', (_, [command, key = '', ...rest], source) => {
            if (key === 'the end') resolve([...commands])
            const [, part] = key.split(':a}:')
            if (source === 'lua' && part) commands.push([command, part, ...rest])
          }),
        )
        await work()
        await admin.echo('the end')
        return ended.finally(() => monitor.disconnect())
      },
    }
  }

  test('a job without them sends no command for them', async () => {
    const { add, exchange, commandsOf } = await open()
    await add('tagged', 1, () => ({ customer: 'c' }))
    await exchange({ tends: true, take })
    const commands = await commandsOf(async () => {
      await add('plain', 1)
      await exchange({ tends: true, take })
      await exchange({ writes: [{ id: 'plain0', lease: 'L', move: end(0) }], tends: true })
    })
    expect(commands.filter(([, key]) => key === 'job:plain0').map(([name]) => name)).toEqual([
      'EXISTS',
      'HSET',
      'HMGET',
      'HSET',
      'HGET',
      'HSET',
      'HGET',
      'DEL',
    ])
    expect(commands.filter(([, key]) => key.includes('tag'))).toEqual([])
  })

  test('the fast paths of a plain job store what the general code stores', async () => {
    async function statesOf(isPlain: boolean) {
      const { admin, store, exchange, keys } = await open()
      const states: unknown[] = []
      async function dump(result: unknown) {
        states.push(result)
        for (const key of await keys()) {
          const isHash = (await admin.type(key)) === 'hash'
          const value = isHash
            ? await admin.hgetall(key)
            : await admin.zrange(key, 0, '-1', 'WITHSCORES')
          states.push(key, Object.entries(value).sort())
        }
      }
      // Each of these changes nothing, except that the general code runs.
      const [ofJob, ofWrite] = isPlain ? [{}, {}] : [{ tags: {} }, { seen: 0 }]
      const jobs = ['a', 'b"/é', 'c'].map((id) => ({ ...plain, id, input: id, ...ofJob }))
      await dump(await store.add('a', jobs.slice(0, 2)))
      await dump(await store.add('a', jobs))
      for (const group of ['é', 'a/",1']) jobs.push({ ...plain, id: group, group, priority: 7 })
      await dump(await store.add('a', jobs))
      for (const key of isPlain ? [] : (await keys()).filter((one) => one.includes('}:job:')))
        await admin.hset(key, 'r', ` ${await admin.hget(key, 'r')}`)
      await dump(await exchange({ take }))
      const writes = jobs.map(({ id }) => {
        const lease = id === 'c' ? 'lost' : 'L'
        return { id, lease, receipt: '1:"/', move: end(1_200_000), ...ofWrite }
      })
      await dump(await exchange({ writes: [...writes, ...writes, { ...writes[0], id: 'none' }] }))
      const inTenMinutes = (time) => Math.round((Number(time) - Date.now()) / 600_000)
      return JSON.stringify(states, null, 1).replace(/\b\d{13}\b/g, inTenMinutes)
    }
    expect(await statesOf(true)).toBe(await statesOf(false))
  })

  test('a take sees a priority that the same exchange has changed', async () => {
    const { add, exchange } = await open()
    await add('', 4)
    const writes = ['1', '2', '3'].map((id) => ({ id, move: { to: 'reschedule', priority: +id } }))
    const { taken } = await exchange({ writes, take })
    expect(taken.map(({ id }) => id)).toEqual(['3', '2', '1', '0'])
  })

  test('an idle poll reads the due sets, the name and the groups once each', async () => {
    const { exchange, commandsOf } = await open()
    const commands = await commandsOf(() => exchange({ tends: true, take }))
    expect(commands.map(([, key]) => key).filter((key) => !key.startsWith('due:'))).toEqual([
      'name',
      'tags',
      'groups',
    ])
  })

  test('unique keys and trimmed jobs leave nothing behind', async () => {
    const { store, exchange, keys } = await open()
    for (const id of ['a', 'b', 'c']) {
      await store.add('a', [{ ...plain, id, unique: { key: 'k', until: 'started' } }])
      await exchange({ take })
    }
    await exchange({ writes: [...'abc'].map((id) => ({ id, move: end(600_000) })) })
    await store.admin.trim('a', 'completed', 0)
    expect(await keys()).toEqual([expect.stringMatching(/:name$/)])
  })

  test('a trim takes no more commands for more jobs, and deletes their journals', async () => {
    const { store, add, exchange, commandsOf, keys } = await open()
    const counts: number[] = []
    for (const count of [2, 200]) {
      await add('', count)
      const entries = [{ key: 'k', value: 'v' }]
      await exchange({
        writes: range(count).map((id) => ({ id: `${id}`, entries, move: end(1e6) })),
      })
      counts.push((await commandsOf(() => store.admin.trim('a', 'completed', 0))).length)
    }
    expect(counts[1]).toBe(counts[0])
    expect(await keys()).toEqual([expect.stringMatching(/:name$/)])
  })

  test('an expired job is kept for a minute, also after the name has stopped keeping them', async () => {
    const { admin, store, add, exchange, keys } = await open()
    await store.admin.keepExpired('a')
    const [name] = await keys()
    const key = (part: string) => name.replace(/name$/, part)
    await add('', 1, () => ({ customer: 'c' }))
    const { nextInMs } = await exchange({ writes: [{ id: '0', move: end(0) }], tends: true })
    expect(nextInMs).toBe(60_000)
    expect(await admin.pttl(key('expired:completed'))).toBeGreaterThan(60_000)
    await admin.hset(name, 'linger', 1)
    await exchange({ tends: true })
    expect(await store.get('a', ['0'], true)).toHaveLength(1)

    // A server's clock cannot be set, so the job is made a minute older.
    await store.admin.keepExpired('a')
    const row = JSON.parse(await admin.hget(key('job:0'), 'r'))
    await admin.hset(key('job:0'), 'r', JSON.stringify(row.with(10, `${row[10] - 60_000}`)))
    await admin.zincrby(key('due:ended'), -60_000, '0')
    await exchange({ tends: true })
    expect(await keys()).toEqual([name])
  })

  test('expired announcements are deleted in passing', async () => {
    const { admin, store } = await open()
    await store.admin.announce('gone', 'text', 1)
    await expect.poll(() => store.admin.announcements()).toEqual([])
    await store.admin.announce('other', '', 0)
    expect(await admin.keys('*announcement*')).toEqual([])
  })

  test('a long output takes one command to append, and is freed in the background', async () => {
    const { store, add, exchange, commandsOf, keys } = await open()
    await add('', 1, () => ({ customer: 'c' }))
    await exchange({ take })
    const write = (change) => exchange({ writes: [{ id: '0', lease: 'L', ...change }] })
    const append = () => commandsOf(() => write({ output: ['value'] }))
    const first = await append()
    for (const _ of range(10)) await write({ output: range(10_000).map(String) })
    const late = await append()
    expect(late.map(([name]) => name)).toEqual(first.map(([name]) => name))
    expect(await store.output('a', '0', 100_000, 9)).toEqual(['9999', 'value'])
    const deletion = await commandsOf(async () => {
      await write({ move: end(0) })
      await exchange({ tends: true })
    })
    expect(deletion.filter(([name]) => ['DEL', 'UNLINK'].includes(name))).toMatchObject([
      { 0: 'UNLINK', 1: 'job:0' },
    ])
    expect(await keys()).toEqual([expect.stringMatching(/:name$/)])
  })

  test.each([20, 1_200])(
    'a page of a tag with %i jobs takes no more commands among more jobs',
    async (count) => {
      const { add, list, commandsOf } = await open()
      await add('ours', count, () => ({ customer: 'c', kind: 'mail' }))
      const counts: number[] = []
      for (const others of [2_000, 20_000]) {
        await add(`other-${others}-`, others, (at) => ({ customer: `${at}`, kind: 'mail' }))
        const commands = await commandsOf(async () => {
          const { jobs } = await list({ kind: 'mail', customer: 'c' }, { limit: 20 })
          expect(jobs.map(({ tags }) => tags.customer)).toEqual(Array(20).fill('c'))
        })
        counts.push(commands.length)
      }
      expect(counts[1]).toBeLessThanOrEqual(counts[0])
    },
  )

  test('a page of a common tag does not read all its jobs', async () => {
    const { add, list, commandsOf } = await open()
    await add('', 6_000, (at) => ({ kind: `${at % 2}` }))
    const commands = await commandsOf(async () =>
      expect((await list({ kind: '0' }, { limit: 10 })).jobs).toHaveLength(10),
    )
    expect(commands.length).toBeLessThan(200)
  })

  test('workers sweep the tags of jobs that 0.3 has deleted', async () => {
    const { admin, add, exchange, list, keys, skipMs } = await open()
    await add('', 1_200, (at) => ({ customer: at < 1_190 ? 'gone' : 'here' }))
    const index = (await keys()).find((key) => key.endsWith(':tags'))
    await admin.del(range(1_190).map((id) => index.replace(/tags$/, `job:${id}`)))
    await add('', 5, () => ({ customer: 'new' }))
    expect((await list({ customer: 'gone' })).jobs).toEqual([])
    for (const _ of range(2)) {
      skipMs(60_000)
      for (const _ of range(2)) await exchange({ tends: true })
    }
    expect(await admin.zcard(index)).toBe(15)
    expect((await list({ customer: 'new' })).jobs).toHaveLength(5)
    expect((await list({ customer: 'here' })).jobs).toHaveLength(10)
  })

  test('a full server lets workers announce themselves, reschedule, keep and trim jobs', async () => {
    const { admin, store, add, exchange } = await open()
    await add('', 3)
    await admin.config('SET', 'maxmemory', 1)
    try {
      await store.admin.announce('worker', 'text', 60_000)
      await store.admin.keepExpired('a')
      const move = { to: 'reschedule', priority: 1, input: 'new', meta: '{}' }
      await exchange({ writes: [{ id: '2', from: ['delayed', 'waiting'], move }] })
      expect((await exchange({ take })).taken[0]).toMatchObject({ id: '2', input: 'new' })
      expect(await store.admin.leases('a', true)).toHaveLength(3)
      await exchange({ writes: [...'012'].map((id) => ({ id, move: end(600_000) })) })
      await store.admin.trim('a', 'completed', 1)
      expect((await store.counts('a')).statuses.completed).toBe(1)
      expect(await store.get('a', [...'012'], true)).toHaveLength(3)
      expect(await store.admin.announcements()).toMatchObject([{ value: 'text' }])
    } finally {
      await admin.config('SET', 'maxmemory', 0)
    }
  })

  test('a full server stores the output and tags of old work, and lists them', async () => {
    const { admin, store, add, exchange, list } = await open()
    await add('', 3)
    await admin.config('SET', 'maxmemory', 1)
    try {
      await exchange({ tends: true, take })
      const tags = { stage: 'open' }
      await exchange({ writes: [{ id: '0', lease: 'L', output: ['value'], tags }] })
      expect(await store.output('a', '0', 0, 9)).toEqual(['value'])
      expect((await list(tags, { status: 'running' })).jobs).toMatchObject([{ id: '0', tags }])
      await expect(add('new', 1, () => tags)).rejects.toMatchObject({ outcome: 'not-applied' })
    } finally {
      await admin.config('SET', 'maxmemory', 0)
    }
  })
})
