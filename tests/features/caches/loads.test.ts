import { AsyncLocalStorage } from 'node:async_hooks'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

const range = (length: number) => Array.from({ length }, (_, index) => index)
const hang = () => new Promise(() => {})
const echo = (keys) => new Map(keys.map((key) => [key, key]))

/** Each call of `rows` defines the same cache in a new process. */
const test = (title: string, body) =>
  it(title, () =>
    inVirtualTime(async (world, runtime) => {
      const [nodes, events] = [[], []]
      function rows(options, engines = {}) {
        const observe = [{ event: (name) => void events.push(name) }]
        nodes.push(world.node(runtime, { otherwise: sqlite('/test.db'), observe, ...engines }))
        return cache(nodes.at(-1), 'rows', { freshMs: 60_000, ...options })
      }
      const pass = (durationMs: number) => sleep(runtime.timers, durationMs)
      const now = () => runtime.clock.monotonicMs()
      await body({ rows, pass, now, events, world, nodes }).finally(() =>
        Promise.all(nodes.map((node) => node.stop())),
      )
    }),
  )

test('an integer is the same key as its digits', async ({ rows }) => {
  const one = rows({ load: async (key) => typeof key })
  await one.set(42n, 'set')
  await one.warm([7])
  expect(await one.getAll([42, '42', 7n])).toEqual(['set', 'set', 'string'])
  expect([await one.delete(42), await one.get(42n)]).toEqual([true, 'string'])
  for (const key of [1.5, 2 ** 53, Number.NaN])
    await expect(one.get(key)).rejects.toThrow('a safe integer')
})

test('without load, an outage is a reported miss, and an abort is an error', async ({
  rows,
  world,
  pass,
  events,
}) => {
  const engine = world.embedded()
  await pass(2_000)
  const one = rows({}, { cache: engine })
  await one.set('a', 1)
  const caller = new AbortController()
  const aborted = one.get('a', { signal: caller.signal })
  caller.abort()
  await expect(aborted).rejects.toMatchObject({ code: 'cancelled' })
  engine.process.kill()
  expect([await one.get('a'), await one.getAll(['a'])]).toEqual([undefined, [undefined]])
  expect(events).toContain('cacheLost')
})

test('setFreshMs shortens or lengthens the TTL of one entry', async ({ rows, pass }) => {
  const loaded = []
  const one = rows({
    async load(key, { setFreshMs }) {
      setFreshMs(Number(key))
      return loaded.push(key)
    },
  })
  for (const waitMs of [1_100, 100_000, 0])
    await one.getAll([1_000, 600_000]).then(() => pass(waitMs))
  expect(loaded.sort()).toEqual(['1000', '1000', '1000', '600000'])
  await expect(one.get(0)).rejects.toThrow('freshMs of a load')
})

describe('load slots', () => {
  test('a load that times out in the queue never runs', async ({ rows, pass }) => {
    const one = rows({ concurrency: 1, timeoutMs: 1_000, load: () => pass(1_300) })
    await Promise.allSettled([one.get('a'), one.get('b'), pass(5_000)])
    expect(one.stats().loads).toBe(1)
  })

  test('a load loses its slot half a timeout after its limit, and only once', async ({
    rows,
    pass,
    now,
    events,
  }) => {
    const began = []
    function load(key) {
      began.push(now())
      return pass(Number(key)).then(() => key)
    }
    const one = rows({ concurrency: 1, timeoutMs: 1_000, load })
    await expect(one.get(3_000)).rejects.toMatchObject({ code: 'deadline-exceeded' })
    expect(await one.get(1)).toBe('1')
    expect(began[1] - began[0]).toBeGreaterThanOrEqual(1_499)
    expect(events).toContain('cacheLoadAbandoned')
    await pass(3_000)
    await Promise.all([one.get(200), one.get(201)])
    expect(began[3] - began[2]).toBeGreaterThanOrEqual(199)
  })

  for (const [concurrency, waitMs] of [
    [1, 2_000],
    [4, 1_200],
  ]) {
    test(`with ${concurrency}, a caller passes a backlog of refreshes, which all succeed`, async ({
      rows,
      pass,
      now,
      events,
    }) => {
      let loadMs = 1
      const one = rows({
        concurrency,
        staleMs: 600_000,
        load: () => pass(loadMs).then(() => loadMs),
      })
      await one.warm(range(50))
      await pass(60_000)
      loadMs = 1_000
      await one.getAll(range(50))
      const beganMs = await pass(200).then(now)
      await one.get('new')
      expect(now() - beganMs).toBeLessThan(waitMs)
      await pass(53_000)
      expect(new Set(await one.getAll(range(50)))).toEqual(new Set([1_000]))
      expect(events).not.toContain('cacheRefreshFailed')
    })
  }
})

describe('waiters in other processes', () => {
  test('get their own error after one more load, and later callers share a load again', async ({
    rows,
    pass,
    now,
  }) => {
    let [isDown, loads] = [true, 0]
    async function load() {
      await pass(1_000)
      if (isDown) throw new RangeError('down')
      return ++loads
    }
    const all = range(6).map(() => rows({ load }))
    const beganMs = now()
    await Promise.all(all.map((one) => expect(one.get('a')).rejects.toThrow(RangeError)))
    expect(now() - beganMs).toBeLessThan(2_900)
    isDown = false
    expect(await Promise.all(all.map((one) => one.get('a')))).toEqual(all.map(() => 1))
  })

  test('do not take turns for a value that the store refuses', async ({
    rows,
    pass,
    now,
    nodes,
  }) => {
    rows({})
    const real = await nodes[0].port('cache')
    const fill = (lease, text, retainMs) => real.fill(lease, text, lease.key === 'a' ? 0 : retainMs)
    const open = async () => ({ cache: { ...real, fill }, async close() {} })
    const engines = { cache: { name: 'refusing', offers: { cache: true }, open } }
    const all = range(5).map(() => rows({ load: () => pass(1_000).then(() => 1) }, engines))
    const beganMs = now()
    expect(await Promise.all(all.map((one) => one.get('a')))).toEqual(all.map(() => 1))
    expect(now() - beganMs).toBeLessThan(2_900)
  })
})

describe('two versions', () => {
  const versions = (rows, source, options = {}) =>
    [1, 2].map((version) =>
      rows({
        version,
        async load(_, { addTags }) {
          addTags(['tag'])
          return { version, row: await source(), text: '\n{[' }
        },
        ...options,
      }),
    )

  test('load once each, and every change by either reaches both', async ({ rows }) => {
    let row = 0
    const both = versions(rows, () => row)
    const changes = [(one) => one.delete('a'), (one) => one.clear(), (one) => one.deleteTag('tag')]
    for (const change of changes) {
      for (const writer of both) {
        row += 1
        await change(writer)
        await writer.get('a')
        for (const _ of range(2))
          for (const [index, one] of both.entries())
            expect(await one.get('a')).toMatchObject({ version: index + 1, row })
        const loads = both.map((one) => one.stats().loads)
        for (const one of both) await one.getAll(['a'])
        expect(both.map((one) => one.stats().loads)).toEqual(loads)
      }
    }
    row += 1
    await both[0].set('a', { row })
    for (const one of both) expect(await one.get('a')).toMatchObject({ row })
  })

  test('a load does not restore the other version after a removal', async ({ rows, pass }) => {
    let row = 1
    const [old, next] = versions(rows, () => pass(1_000).then(() => row))
    await old.get('a')
    const loading = next.get('a')
    await pass(500)
    row = 2
    await Promise.all([old.delete('a'), loading])
    expect(await old.get('a')).toMatchObject({ row: 2 })
  })

  for (const staleMs of [0, 60_000]) {
    test(`keep their own TTLs through reloads, with staleMs ${staleMs}`, async ({
      rows,
      pass,
      now,
    }) => {
      const both = versions(rows, now, { freshMs: 10_000, staleMs })
      for (const second of range(60)) {
        for (const one of both.slice(0, second < 7 ? 1 : 2))
          expect(now() - (await one.get('a')).row).toBeLessThan(staleMs ? 11_200 : 10_100)
        await pass(1_000)
      }
      for (const one of both) expect(one.stats().loads).toBeLessThan(9)
      if (staleMs) expect(both.map((one) => one.stats().misses)).toEqual([1, 1])
    })
  }
})

describe('loadAll', () => {
  const recording = (sizes) => async (keys) => {
    sizes.push(keys.length)
    return echo(keys)
  }

  test('serves the misses of one tick, warm, refreshes and pages of getAll', async ({
    rows,
    pass,
  }) => {
    const sizes = []
    const one = rows({ staleMs: 600_000, loadAll: recording(sizes) })
    expect(await Promise.all(['a', 'b', 'a'].map((key) => one.get(key)))).toEqual(['a', 'b', 'a'])
    await one.warm(['a', 'c', 'd', 'e'])
    await pass(60_000)
    await one.getAll(['a', 'b', 'c', 'd'])
    await pass(1_000)
    expect(await one.getAll(range(1_001))).toEqual(range(1_001).map(String))
    expect(sizes).toEqual([2, 3, 4, 1_000, 1])
  })

  test('takes integer keys, and caches missing ones', async ({ rows, pass }) => {
    const loadAll = async (keys) =>
      new Map(
        keys.length > 1
          ? [
              [1, 'a'],
              [2n, 'b'],
            ]
          : [],
      )
    const one = rows({ loadAll })
    for (const _ of range(2)) expect(await one.getAll(['1', 2, 3])).toEqual(['a', 'b', undefined])
    expect(one.stats().loads).toBe(1)
    await pass(5_100).then(() => one.getAll([1, 2, 3]))
    expect(one.stats().loads).toBe(2)
  })

  test('fails the keys that it lacks if it returns others, and caches neither', async ({
    rows,
  }) => {
    const one = rows({ loadAll: async () => new Map(Object.entries({ a: 1, ann: 2 })) })
    const results = ['a', 'Ann'].map((key) => one.get(key).catch(({ code }) => code))
    expect(await Promise.all(results)).toEqual([1, 'invalid-argument'])
    const corrected = rows({ loadAll: recording([]) })
    expect(await corrected.getAll(['Ann', 'ann'])).toEqual(['Ann', 'ann'])
  })

  test('refuses a wrong result, and a wrong value only for its key', async ({ rows }) => {
    for (const result of [['a'], { a: 1 }, undefined, new Map([[undefined, 1]])])
      await expect(rows({ loadAll: async () => result }).get('a')).rejects.toThrow(
        'result of loadAll',
      )
    const one = rows({ schema: z.literal('a'), loadAll: recording([]) })
    const results = ['a', 'b'].map((key) => one.get(key).catch(({ code }) => code))
    expect(await Promise.all(results)).toEqual(['a', 'schema-mismatch'])
  })

  test('applies tags, TTLs and concurrent changes to single keys', async ({ rows, pass }) => {
    const one = rows({
      async loadAll(keys, { addTags, setFreshMs }) {
        for (const key of range(9)) addTags(key, [`tag ${key}`])
        setFreshMs(3, 100)
        return pass(1_000).then(() => echo(keys))
      },
    })
    const loading = one.getAll(range(5))
    await pass(500)
    await Promise.all([one.delete(0), one.deleteTag('tag 1'), loading])
    await Promise.all([one.deleteTag('tag 2'), pass(200)])
    expect((await rows({}).getAll(range(5))).filter(Boolean)).toEqual(['4'])
  })

  test('is aborted when its last caller leaves, or at its timeout', async ({ rows, pass }) => {
    const signals = []
    const one = rows({ loadAll: (_, { signal }) => signals.push(signal) && hang() })
    const callers = range(2).map(() => new AbortController())
    const ends = Promise.allSettled(callers.map(({ signal }, key) => one.get(key, { signal })))
    for (const caller of callers) {
      expect(await pass(500).then(() => signals[0].aborted)).toBe(false)
      caller.abort()
    }
    expect(await ends.then(() => signals[0].aborted)).toBe(true)
    await expect(one.getAll(['a', 'b'])).rejects.toMatchObject({ code: 'deadline-exceeded' })
    expect(signals[1].aborted).toBe(true)
  })

  test('leaves a single key to load, in the context of its caller', async ({ rows }) => {
    const tenant = new AsyncLocalStorage()
    const one = rows({ load: async () => tenant.getStore(), loadAll: recording([]) })
    expect(await tenant.run('Ann', () => one.get('a'))).toBe('Ann')
    expect(await one.getAll(['b', 'c'])).toEqual(['b', 'c'])
    tenant.disable()
  })

  test('sees unsaved values, and may read its own cache', async ({ rows }) => {
    const one = rows({
      concurrency: 1,
      saveEveryMs: 60_000,
      save: async () => {},
      loadAll: async (keys) =>
        keys.includes('child') ? new Map([['child', await one.get('parent')]]) : echo(keys),
    })
    await one.set('a', 'unsaved')
    expect(await one.getAll(['a', 'child'])).toEqual(['unsaved', 'parent'])
  })
})
