import { expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { withNode } from '../../../src/testing/with-node.ts'

const pass = (node, ms) => sleep(node.runtime.timers, ms)
const options = { freshMs: 600_000, concurrency: 2, timeoutMs: 10_000 }

/** Four misses a second, for a source that takes two calls a second. @returns how many of the last 60 succeeded. */
async function servedOf(node, products) {
  const reads = []
  for (let id = 0; id < 180; id += 1) {
    reads.push(
      products.get(id).then(
        () => 1,
        () => 0,
      ),
    )
    await pass(node, 250)
  }
  return (await Promise.all(reads)).slice(-60).reduce((sum, one) => sum + one)
}

it(
  'serves as many callers as the source can in a lasting overload',
  withNode(async ({ node }) => {
    const load = (id) => pass(node, 1_000).then(() => id)
    expect(await servedOf(node, cache(node, 'products', { ...options, load }))).toBeGreaterThan(25)
  }),
)

it.each([
  [2, 0.9, undefined],
  [10, 0.8, undefined],
  [2, 0.9, 3_000],
])(
  'at %d times its capacity serves %d of it, for callers that wait %s ms',
  (factor, part, waitMs) => {
    const events = []
    return withNode(
      async ({ node }) => {
        const { clock, timers, random } = node.runtime
        const load = (id) => pass(node, 500 + 1_000 * random.fraction('load')).then(() => id)
        const products = cache(node, 'products', { freshMs: 600_000, concurrency: 8, load })
        const startMs = clock.monotonicMs()
        const reads = []
        for (let id = 0; id < 8 * factor * 40; id += 1) {
          const caller = new AbortController()
          if (waitMs) timers.schedule(waitMs, () => caller.abort())
          const read = products.get(id, waitMs && { signal: caller.signal }).catch((error) => error)
          reads.push(read.then((end) => ({ end, atMs: clock.monotonicMs() - startMs })))
          await pass(node, 125 / factor)
        }
        const ends = (await Promise.all(reads)).filter(
          ({ atMs }) => atMs > 20_000 && atMs <= 40_000,
        )
        const failed = ends.filter(({ end }) => end instanceof Error)
        expect(ends.length - failed.length).toBeGreaterThan(part * 8 * 20)
        if (waitMs) return
        const reasons = failed.map(({ end }) => `${end.code} ${end.outcome}`)
        expect(new Set(reasons)).toEqual(new Set(['limit-exceeded not-applied']))
        expect(events.filter((name) => name === 'overloadStarted')).toHaveLength(1)
      },
      { observe: [{ event: (name) => void events.push(name) }] },
    )()
  },
)

it(
  'serves a burst whole that needs most of timeoutMs',
  withNode(async ({ node }) => {
    const load = (id) => pass(node, 500).then(() => id)
    const products = cache(node, 'products', { freshMs: 600_000, load })
    const ids = Array.from({ length: 32 * 19 }, (_, id) => String(id))
    expect(await Promise.all(ids.map((id) => products.get(id)))).toEqual(ids)
  }),
)

it(
  'does not shed a burst because a few of its loads are slow',
  withNode(async ({ node }) => {
    const load = (id) => pass(node, id === 100 ? 4_100 : 200).then(() => id)
    const products = cache(node, 'products', { freshMs: 600_000, load: (key) => load(Number(key)) })
    const reads = Array.from({ length: 1_200 }, (_, id) => products.get(id).catch(() => 'shed'))
    await pass(node, 4_350)
    for (let id = 2_000; id < 2_100; id += 1) {
      reads.push(products.get(id).catch(() => 'shed'))
      await pass(node, 5)
    }
    expect(await Promise.all(reads)).not.toContain('shed')
  }),
)

it(
  'serves a burst after a slow spell',
  withNode(async ({ node }) => {
    let loadMs = 4_000
    const load = (id) => pass(node, loadMs).then(() => id)
    const products = cache(node, 'products', { freshMs: 600_000, load })
    const read = (count) => Array.from({ length: count }, (_, id) => products.get(`${count}/${id}`))
    await Promise.all(read(20))
    loadMs = 20
    await pass(node, 10_000)
    expect(await Promise.all(read(500))).toHaveLength(500)
  }),
)

it(
  'keeps serving when its loads queue up in a small pool',
  withNode(async ({ node }) => {
    const connections = [Promise.resolve(), Promise.resolve()]
    let count = 0
    function load(id) {
      const index = count++ % 2
      connections[index] = connections[index].then(() => pass(node, 1_000))
      return connections[index].then(() => id)
    }
    const products = cache(node, 'products', { freshMs: 600_000, load })
    const served = []
    for (let round = 0; round < 3; round += 1) {
      const get = (id) => products.get(`${round}/${id}`)
      served.push(await servedOf(node, { get }))
    }
    expect(served.at(-1)).toBeGreaterThan(25)
  }),
)

it(
  'fails a load that never began as not applied',
  withNode(async ({ node }) => {
    const load = () => new Promise(() => {})
    const products = cache(node, 'products', { ...options, load })
    const ends = await Promise.allSettled([1, 2, 3].map((id) => products.get(id)))
    expect(ends.map(({ reason }) => reason.outcome)).toEqual(['unknown', 'unknown', 'not-applied'])
  }),
)

it(
  'gives loadAll the misses that wait for a slot together',
  withNode(async ({ node }) => {
    const loadAll = (ids) => pass(node, 1_000).then(() => new Map(ids.map((id) => [id, id])))
    expect(await servedOf(node, cache(node, 'products', { ...options, loadAll }))).toBe(60)
  }),
)

it(
  'finishes all pages of a getAll during a stop',
  withNode(async ({ node }) => {
    const loadAll = (ids) => pass(node, 500).then(() => new Map(ids.map((id) => [id, id])))
    const reading = cache(node, 'products', { ...options, loadAll }).getAll([
      ...Array(1_001).keys(),
    ])
    await pass(node, 200)
    const [values] = await Promise.all([reading, node.stop()])
    expect(values.at(-1)).toBe('1000')
  }),
)

it(
  'keeps saving a key that is set all the time',
  withNode(async ({ node, another }) => {
    const base = sqlite('/journal.db')
    async function open(context) {
      const { records, close } = await base.open(context)
      const put = (write) => pass(node, 30).then(() => records.put(write))
      return { records: { ...records, put }, close }
    }
    const own = another({ records: { ...base, open } })
    let saved = 0
    async function save(_, value) {
      await pass(node, 100 * node.runtime.random.fraction('save'))
      saved = value
    }
    const views = cache(own, 'views', { ...options, saveEveryMs: 50, load: () => saved, save })
    await own.start()
    for (let count = 1; count <= 120; count += 1) {
      await views.set('page', count)
      await pass(node, 40)
      expect(count - saved).toBeLessThan(40)
    }
  }),
)

it(
  'saves a key behind hundreds whose saves hang',
  withNode(async ({ node }) => {
    const saved = []
    const save = (key) => (key === 'good' ? void saved.push(key) : new Promise(() => {}))
    const views = cache(node, 'views', { ...options, saveEveryMs: 50, load: () => 0, save })
    await node.start()
    await Promise.all(Array.from({ length: 300 }, (_, key) => views.set(key, 1)))
    await views.set('good', 1)
    await pass(node, 4_000)
    expect(saved).toEqual(['good'])
  }),
)

it(
  'does not take the saves of a saturated database for hanging ones',
  withNode(async ({ node }) => {
    let [running, peak, savedCount] = [0, 0, 0]
    let last = Promise.resolve()
    async function save() {
      peak = Math.max(peak, ++running)
      last = last.then(() => pass(node, 20))
      await last
      running -= 1
      savedCount += 1
    }
    const views = cache(node, 'views', { ...options, saveEveryMs: 50, load: () => 0, save })
    await node.start()
    await Promise.all(Array.from({ length: 600 }, (_, key) => views.set(key, 1)))
    await pass(node, 5_000)
    peak = 0
    await pass(node, 8_000)
    expect([peak, savedCount]).toEqual([32, 600])
  }),
)

it(
  'finishes all turns of a getAll during a stop',
  withNode(async ({ node }) => {
    const load = (id) => pass(node, 200).then(() => id)
    const reading = cache(node, 'products', { ...options, load }).getAll([...Array(20).keys()])
    await pass(node, 100)
    const [values] = await Promise.all([reading, node.stop()])
    expect(values.at(-1)).toBe('19')
  }),
)
