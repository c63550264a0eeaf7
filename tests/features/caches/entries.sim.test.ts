/** Tags, `clear`, `getAll`, the TTL of an entry and the size limit. */
import { describe, expect, it } from 'vitest'
import { type CacheLoadOptions, type CacheOptions, cache, lru } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import type { CacheStore } from '../../../src/core/ports/data/cache-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { toTagKey } from '../../../src/features/caches/entries/keys.ts'
import { inVirtualTime, type World } from '../../../src/testing/world.ts'

const near = lru({ entriesMax: 100 })
const keysOf = (length: number): string[] => Array.from({ length }, (_, index) => `key ${index}`)

/** @param isBasic whether the driver lacks the optional methods. */
async function fixtureOf(world: World, runtime: HoldfastNode['runtime'], isBasic: boolean) {
  const pass = (durationMs: number) => sleep(runtime.timers, durationMs)
  const owner = world.node(runtime, { otherwise: sqlite('/test.db') })
  const [nodes, calls] = [[owner], [] as string[]]
  const real = await owner.port('cache')
  const { read, fill, release, put, drop, watch } = real
  const capabilities = { ...real.capabilities, reportsDrops: false }
  const basic: CacheStore = {
    capabilities,
    read,
    fill,
    release,
    put,
    watch,
    drop: (space, keys) => drop(space, keys),
  }
  const counted = Object.entries(isBasic ? basic : real).map(([name, member]) => [
    name,
    typeof member === 'function'
      ? (...values: unknown[]) =>
          calls.push(name === 'read' && values[2] ? 'claim' : name) && member(...values)
      : member,
  ])
  const open = async () => ({ cache: Object.fromEntries(counted) as CacheStore, async close() {} })
  const source = { row: 1 as unknown, loads: 0 }
  async function load(key: string, { addTags }: CacheLoadOptions): Promise<unknown> {
    const { row } = source
    source.loads += 1
    await pass(1_000)
    if (key.startsWith('tagged')) addTags(['t', key])
    return row
  }
  function rows(options: Partial<CacheOptions<unknown>> & { load?: typeof load } = {}) {
    const node = world.node(runtime, {
      otherwise: sqlite('/test.db'),
      cache: { name: 'counted', offers: { cache: true }, open },
    })
    nodes.unshift(node)
    return cache<unknown>(node, 'rows', { freshMs: 60_000, ...options })
  }
  return { runtime, owner, pass, nodes, calls, real, source, load, rows }
}

const withCaches =
  (body: (fixture: Awaited<ReturnType<typeof fixtureOf>>) => Promise<void>, isBasic = false) =>
  () =>
    inVirtualTime(async (world, runtime) => {
      const fixture = await fixtureOf(world, runtime, isBasic)
      try {
        await body(fixture)
      } finally {
        for (const node of fixture.nodes) await node.stop()
      }
    })

describe.each([
  ['a current driver', false],
  ['a basic driver', true],
])('on %s', (_, isBasic) => {
  it(
    'deleteTag removes the entries that have the tag now, also from near tiers',
    withCaches(async ({ rows, pass }) => {
      const [one, two] = [rows({ near }), rows({ near })]
      await one.set('a', { tags: '{' }, { tags: ['t', 'u'] })
      await one.set('b', 1, { tags: ['t'] })
      await one.set('b', 2, { tags: ['u'] })
      for (const _ of [1, 2]) {
        for (const at of [one, two]) expect(await at.getAll(['a', 'b'])).toEqual([{ tags: '{' }, 2])
        await pass(2_000)
      }
      await one.deleteTag('t')
      expect(await one.get('a')).toBeUndefined()
      await pass(2_000)
      const { nearHits } = two.stats()
      expect(await two.getAll(['a', 'b'])).toEqual([undefined, 2])
      expect(two.stats().nearHits).toBe(nearHits + 1)
      expect([await one.delete('a'), await one.delete('b'), await one.delete('b')]).toEqual([
        false,
        true,
        false,
      ])
    }, isBasic),
  )

  for (const change of isBasic ? (['deleteTag'] as const) : (['deleteTag', 'clear'] as const)) {
    it(
      `CI-1: a load from before ${change} reaches neither the cache nor a later caller`,
      withCaches(async ({ rows, load, source, pass }) => {
        const [one, two] = [rows({ near, load, staleMs: 60_000 }), rows()]
        const early = one.get('tagged')
        await pass(500)
        source.row = 2
        await two[change]('t')
        await two.set('other', 0, { tags: ['t'] })
        expect(await Promise.all([early, one.get('tagged')])).toEqual([1, 2])
        expect([await two.get('tagged'), source.loads]).toEqual([2, 2])
        await pass(61_000)
        expect(await one.get('tagged')).toBe(2) // stale, and refreshed in the background
        await pass(500)
        source.row = 3
        await two[change]('t')
        await pass(2_000)
        expect(await one.get('tagged')).toBe(3)
      }, isBasic),
    )
  }
})

it(
  'the deletion of another tag does not stop a load from being cached',
  withCaches(async ({ rows, load, source, pass }) => {
    const one = rows({ load })
    source.row = undefined
    await Promise.all([one.get('tagged'), pass(500).then(() => one.deleteTag('other'))])
    expect([await one.get('tagged'), source.loads]).toEqual([undefined, 1])
  }),
)

it(
  'an evicted tag version or log revives nothing',
  withCaches(async ({ rows, load, real, runtime, pass }) => {
    const one = rows()
    await one.set('a', 1, { tags: ['t'] })
    const early = rows({ load }).get('tagged')
    await pass(500)
    await one.deleteTag('t')
    await real.clear?.('\u001fholdfast:rows')
    await one.set('b', 1, { tags: ['t'] })
    await real.drop('rows', [toTagKey(runtime, 'rows', 't')])
    await early
    expect(await one.getAll(['a', 'b', 'tagged'])).toEqual([undefined, undefined, undefined])
  }),
)

it(
  'an entry has its own TTL, its tags last as long, and all expired rows are deleted',
  withCaches(async ({ rows, pass, owner }) => {
    const one = rows({ near })
    await one.set('short', 1, { freshMs: 1_000, tags: ['t'] })
    await one.set('long', null, { freshMs: 100_000, tags: ['t'] })
    await one.set('plain', 3, { freshMs: 100_000 })
    expect(await one.get('short')).toBe(1)
    await pass(99_000)
    expect(await one.getAll(['short', 'long', 'plain'])).toEqual([undefined, null, 3])
    await pass(150_000)
    const database = await owner.port('database')
    expect(
      (await database.run({ text: 'select key from holdfast_cache', values: [] })).rows,
    ).toEqual([])
  }),
)

it(
  'entries without tags need no further calls, and getAll needs one',
  withCaches(async ({ rows, load, calls }) => {
    const one = rows({ load })
    expect(await one.getAll(keysOf(400))).toEqual(Array(400).fill(1)) // takes longer than timeoutMs
    calls.length = 0
    await one.getAll(keysOf(400))
    await one.set('a', 1)
    await one.delete('a')
    await one.get('a')
    expect(calls).toEqual(['readAll', 'put', 'drop', 'read', 'claim', 'fill'])
  }),
)

it(
  'keys and tags of any text are distinct',
  withCaches(async ({ rows, runtime }) => {
    const one = rows({ near, load: async (key) => key })
    const texts = [
      '',
      ' ',
      '\0',
      '\ud800',
      '\ud801',
      'a',
      'A',
      'a ',
      'x'.repeat(16_384),
      toTagKey(runtime, 'rows', 'a'),
    ]
    for (const [index, text] of texts.entries()) await one.set(text, index, { tags: [text] })
    for (const [index, text] of texts.entries()) {
      expect(await one.get(text)).toBe(index)
      await one.deleteTag(text)
      expect(await one.get(text)).toBe(text)
    }
  }),
)

it(
  'entriesMax evicts the oldest entries, and clear removes more than one batch',
  withCaches(async ({ rows, pass }) => {
    const [one, keys] = [rows({ entriesMax: 1_010 }), keysOf(1_020)]
    for (const key of keys) await one.set(key, 1, { tags: ['t'] })
    await pass(3_000)
    expect(await one.getAll(['key 9', 'key 10'])).toEqual([undefined, 1])
    await one.set('last', 1)
    await one.clear()
    expect(await one.get('last')).toBeUndefined()
  }),
)

it(
  'clear keeps unsaved write-behind values',
  withCaches(async ({ rows, load }) => {
    const one = rows({ load, save: async () => {}, saveEveryMs: 60_000 })
    await one.set('a', 7)
    await one.clear()
    expect(await one.get('a')).toBe(7)
  }),
)

it(
  'what cannot work is refused with the remedy',
  withCaches(async ({ rows, load }) => {
    const save = async () => {}
    await expect(rows().clear()).rejects.toThrow('deleteTag()')
    await expect(rows({ entriesMax: 5 }).get('a')).rejects.toThrow('maxmemory')
    await expect(rows().set('a', 1, { tags: keysOf(101) })).rejects.toThrow('at most 100')
    await expect(rows().get('x'.repeat(16_385))).rejects.toThrow('16384')
    await expect(rows({ load, save }).set('a', 1, { tags: ['t'] })).rejects.toThrow('addTags')
    await expect(rows({ load, save, saveEveryMs: 1 }).set('', 1)).rejects.toThrow(
      'encode or shorten',
    )
  }, true),
)

it.each([{ coherence: 'mesi' as const }, { members: ['a', 'b'], copies: 2, near }])(
  'tags work in the memory of the processes: %o',
  (options) =>
    inVirtualTime(async (world, runtime) => {
      let row = 0
      async function load(_: string, { addTags }: CacheLoadOptions) {
        addTags(['t'])
        return ++row
      }
      const nodes = ['a', 'b'].map((process) => world.node(runtime, { process }))
      const [one, two] = nodes.map((node) =>
        cache<number>(node, 'rows', { freshMs: 60_000, load, ...options }),
      )
      await Promise.all(nodes.map((node) => node.start()))
      await sleep(runtime.timers, 5_000)
      expect([await one?.get('a'), await two?.get('a'), await two?.getAll(['a'])]).toEqual([
        1,
        1,
        [1],
      ])
      await one?.deleteTag('t')
      if (options.copies) await sleep(runtime.timers, 1_000)
      expect([await two?.get('a'), await one?.delete('a'), await one?.delete('a')]).toEqual([
        2,
        true,
        false,
      ])
      await Promise.all(nodes.map((node) => node.stop()))
    }),
)

it(
  'concurrent sets create a new tag once',
  withCaches(async ({ rows, calls }) => {
    const [one, keys] = [rows(), keysOf(50)]
    await Promise.all(keys.map((key) => one.set(key, key, { tags: ['t'] })))
    expect(calls.filter((name) => name === 'claim')).toHaveLength(1)
    expect(await one.getAll(keys)).toEqual(keys)
  }),
)

it(
  'a tag that is deleted during every load starves no process',
  withCaches(async ({ rows, load, pass, runtime: { clock } }) => {
    const [one, two] = [rows({ load }), rows({ load })]
    const delays: Promise<number>[] = []
    for (let round = 0; round < 50; round += 1) {
      const beganMs = clock.monotonicMs()
      for (const each of [one, two])
        delays.push(each.get('tagged').then(() => clock.monotonicMs() - beganMs))
      await one.deleteTag('t')
      await pass(400)
    }
    expect(Math.max(...(await Promise.all(delays)))).toBeLessThan(9_000)
  }),
)

it('a process that was paused does not trust its near tier until it has caught up', () =>
  inVirtualTime(async (world, runtime) => {
    let pausedMs = 0
    const clock = { ...runtime.clock, monotonicMs: () => runtime.clock.monotonicMs() + pausedMs }
    await using node = world.node({ ...runtime, clock }, { otherwise: sqlite('/test.db') })
    const rows = cache(node, 'rows', { freshMs: 60_000, near, load: () => 1 })
    for (const key of ['first', 'a', 'a'])
      await rows.get(key).then(() => sleep(runtime.timers, 5_000))
    expect(rows.stats().nearHits).toBe(1)
    pausedMs = 3_000
    await rows.get('a')
    expect(rows.stats().nearHits).toBe(1)
    pausedMs = 9_000
    await sleep(runtime.timers, 2_000).then(() => rows.get('a'))
    expect(rows.stats().nearHits).toBe(2)
  }))

it('get loads while the store hangs in the creation of its tables', () =>
  inVirtualTime(async (world, runtime) => {
    const hang = () => new Promise(() => {})
    const store = { prepare: hang, read: hang } as unknown as CacheStore
    const open = async () => ({ cache: store, async close() {} })
    await using node = world.node(runtime, {
      cache: { name: 'hung', offers: { cache: true }, open },
    })
    expect(await cache(node, 'rows', { freshMs: 60_000, load: () => 1 }).get('a')).toBe(1)
  }))
