import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, it } from 'vitest'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { withNode } from '../../../src/testing/with-node.ts'

const freshMs = 60_000
const keys = Array.from({ length: 12 }, (_, index) => `key ${index}`)

it(
  'loads read their own cache at any depth, also a key that is queued already',
  withNode(async ({ node }) => {
    const depths = cache(node, 'depths', {
      freshMs,
      concurrency: 1,
      load: async (key) => (key === '0' ? 0 : 1 + (await depths.get(`${Number(key) - 1}`))),
    })
    expect(await Promise.all(['20', '7', '0', '19'].map((key) => depths.get(key)))).toEqual([
      20, 7, 0, 19,
    ])
  }),
)

it(
  'two caches read each other',
  withNode(async ({ node }) => {
    const over = (other) => ({
      freshMs,
      concurrency: 2,
      load: async (key) => (key.startsWith('leaf') ? key : other().get(`leaf ${key}`)),
    })
    const [a, b] = [
      cache(
        node,
        'a',
        over(() => b),
      ),
      cache(
        node,
        'b',
        over(() => a),
      ),
    ]
    const all = await Promise.all([a, b].flatMap((one) => keys.map((key) => one.get(key))))
    expect(all).toEqual([...keys, ...keys].map((key) => `leaf ${key}`))
  }),
)

it(
  'loads share one promise for a nested read',
  withNode(async ({ node }) => {
    let root: unknown
    const tree = cache(node, 'tree', {
      freshMs,
      concurrency: 3,
      load: async (key) => {
        if (key === 'root') return 1
        root ??= tree.get('root')
        return root
      },
    })
    expect(await Promise.all(keys.map((key) => tree.get(key)))).toEqual(keys.map(() => 1))
  }),
)

it(
  'nested loads keep the concurrency of their cache',
  withNode(async ({ node }) => {
    let [running, peak] = [0, 0]
    async function load() {
      peak = Math.max(peak, ++running)
      await sleep(node.runtime.timers, 50)
      return running--
    }
    const rows = cache(node, 'rows', { freshMs, concurrency: 2, load })
    const pages = cache(node, 'pages', {
      freshMs,
      load: (page) => Promise.all(keys.map((key) => rows.get(page + key))),
    })
    await Promise.all(['a', 'b', 'c'].map((page) => pages.get(page)))
    expect(peak).toBe(2)
  }),
)

it(
  'nested loads in an overload keep the outer limit, and are still served',
  withNode(async ({ node }) => {
    const { timers, random } = node.runtime
    let [outer, peak] = [0, 0]
    const tree = cache(node, 'tree', {
      freshMs,
      concurrency: 4,
      timeoutMs: 1_000,
      async load(key) {
        if (key.startsWith('leaf'))
          return sleep(timers, 200 * random.fraction('load')).then(() => 1)
        peak = Math.max(peak, ++outer)
        const leaves = await Promise.allSettled([1, 2].map((n) => tree.get(`leaf ${key} ${n}`)))
        outer -= 1
        return leaves.length
      },
    })
    const reads: Promise<unknown>[] = []
    for (let key = 0; key < 400; key += 1) {
      reads.push(tree.get(key).catch(() => 0))
      await sleep(timers, 25)
    }
    const served = (await Promise.all(reads)).filter((count) => count === 2)
    expect(peak).toBe(4)
    expect(served.length).toBeGreaterThan(150)
  }),
)

it(
  'a cycle of loads gets an error that names it, long before the timeout',
  withNode(async ({ node }) => {
    const next = { self: 'self', a: 'b', b: 'c', c: 'a' }
    const links = cache(node, 'links', { freshMs, load: (key) => links.get(next[key]) })
    const startMs = node.runtime.clock.monotonicMs()
    await expect(links.get('self')).rejects.toThrow(
      'its own key: "self" of cache "links" → "self" of',
    )
    const ends = await Promise.allSettled([links.get('a'), links.get('b')])
    expect(ends.map(({ reason }) => reason.code)).toEqual(['invalid-argument', 'invalid-argument'])
    expect(node.runtime.clock.monotonicMs() - startMs).toBeLessThan(2_000)
  }),
)

it(
  'a prefetch that is not awaited is no cycle',
  withNode(async ({ node }) => {
    let child: unknown
    const family = cache(node, 'family', {
      freshMs,
      async load(key) {
        if (key === 'child') return `child of ${await family.get('parent')}`
        child = family.get('child')
        await sleep(node.runtime.timers, 100)
        return 'Ann'
      },
    })
    await family.get('parent')
    expect(await child).toBe('child of Ann')
  }),
)

it(
  'a queued load runs in the async context of its own caller',
  withNode(async ({ node }) => {
    const tenant = new AsyncLocalStorage()
    async function load() {
      const seen = tenant.getStore()
      tenant.enterWith('leaked')
      await sleep(node.runtime.timers, 10)
      return seen
    }
    const rows = cache(node, 'rows', { freshMs, concurrency: 1, load })
    const read = (key) => tenant.run(key, async () => [await rows.get(key), tenant.getStore()])
    expect(await Promise.all(keys.map(read))).toEqual(keys.map((key) => [key, key]))
    tenant.disable()
  }),
)
