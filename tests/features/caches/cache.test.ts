import { DatabaseSync } from 'node:sqlite'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { refuse } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { lru } from '../../../src/features/caches/eviction.ts'
import type { CacheOptions } from '../../../src/features/caches/options.ts'
import { inVirtualTime, type World, type WorldNodeOptions } from '../../../src/testing/world.ts'

const near = lru({ entriesMax: 100 })
const keysOf = (length: number): string[] => Array.from({ length }, (_, index) => `key ${index}`)

/** A source whose loads take 100 ms, and a new node for each cache before it. */
function fixtureOf(world: World, runtime: HoldfastNode['runtime']) {
  const pass = (durationMs: number) => sleep(runtime.timers, durationMs)
  const source = { row: 1 as unknown, isDown: false, loads: [] as AbortSignal[], saves: 0 }
  const [nodes, events] = [[] as HoldfastNode[], [] as string[]]
  async function load(_key: string, { signal }: { signal: AbortSignal }) {
    const { row } = source
    source.loads.push(signal)
    await pass(100)
    if (source.isDown) throw new Error('down')
    return row
  }
  async function save(_key: string, value: unknown) {
    if (source.isDown) throw refuse('down')
    source.row = value
    source.saves += 1
  }
  function node(options: WorldNodeOptions = {}) {
    const heard = (name: string) => void events.push(name)
    const observe = [{ event: heard, count: heard, measure: heard }]
    const made = world.node(runtime, { otherwise: sqlite('/test.db'), observe, ...options })
    nodes.push(made)
    return made
  }
  const rows = (options: Partial<CacheOptions<unknown>> = {}, at = node()) =>
    cache(at, 'rows', { freshMs: 60_000, load, save, ...options })
  return { world, pass, source, events, nodes, node, rows }
}

const withSource = (body: (fixture: ReturnType<typeof fixtureOf>) => Promise<void>) => () =>
  inVirtualTime(async (world, runtime) => {
    const fixture = fixtureOf(world, runtime)
    await body(fixture).finally(() => Promise.all(fixture.nodes.map((node) => node.stop())))
  })

describe('reading', () => {
  it(
    'CA-1, CA-4, CA-5: a value is loaded once, read from both tiers, and ends in both',
    withSource(async ({ rows, source, pass, events }) => {
      const [one, two] = [rows({ near }), rows({ near })]
      source.row = { tags: ['a'] }
      await one.get('__proto__')
      await pass(40_000)
      for (const _ of [1, 2, 3]) await two.get('__proto__')
      const { tags } = (await two.get('__proto__')) as { tags: string[] }
      expect(() => tags.push('b')).toThrow(TypeError)
      expect(two.stats()).toMatchObject({ misses: 0, nearEntries: 1 })
      source.row = 2
      await pass(20_000)
      expect([await two.get('__proto__'), source.loads.length]).toEqual([2, 2])
      expect(events).toEqual(
        expect.arrayContaining([
          'cacheNearHits',
          'cacheSharedHits',
          'cacheMisses',
          'cacheLoads',
          'cacheAgeMs',
        ]),
      )
    }),
  )

  it(
    'CS-2, CW-2: a stale value is given at once, also while the source is down, until staleMs is over',
    withSource(async ({ rows, source, pass }) => {
      const one = rows({ freshMs: 1_000, staleMs: 10_000, near })
      await one.get('a')
      source.row = 2
      await pass(1_000)
      expect(await one.get('a')).toBe(1)
      await pass(200)
      expect(await one.get('a')).toBe(2)
      source.isDown = true
      for (const _ of keysOf(30)) expect(await pass(100).then(() => one.get('a'))).toBe(2)
      expect(source.loads.length).toBeLessThan(6)
      await pass(8_000)
      await expect(one.get('a')).rejects.toThrow('down')
      source.isDown = false
      expect(await one.get('a')).toBe(2)
    }),
  )

  it(
    'CS-2: a hot key is loaded again before it ends, so that nobody waits',
    withSource(async ({ rows, pass }) => {
      const one = rows({ freshMs: 2_000 })
      for (const _ of keysOf(350)) await pass(20).then(() => one.get('a'))
      expect(one.stats()).toMatchObject({ misses: 1, staleHits: 0 })
      expect(one.stats().loads).toBeLessThan(7)
    }),
  )

  it(
    'WU-1, CI-5: warm keeps its pace, and what is loaded together does not end together',
    withSource(async ({ rows, source, pass }) => {
      const one = rows({ freshMs: 600_000 })
      const warming = one.warm(keysOf(40), { count: 20, everyMs: 1_000 })
      await pass(900)
      expect(source.loads).toHaveLength(20)
      await warming
      await pass(570_000)
      await one.warm(keysOf(40))
      expect(Math.abs(source.loads.length - 60)).toBeLessThan(12)
    }),
  )

  it(
    'CS-3, CI-4: an absence is kept for absentMs, or until the key is set',
    withSource(async ({ rows, source, pass }) => {
      const one = rows({ absentMs: 1_000, staleMs: 60_000, schema: z.number() })
      source.row = undefined
      expect([await one.get('a'), await one.get('a'), source.loads.length]).toEqual([
        undefined,
        undefined,
        1,
      ])
      source.row = null
      await pass(1_000)
      expect(await one.get('a')).toBeNull()
      await one.set('a', 3)
      expect(await one.get('a')).toBe(3)
    }),
  )

  it(
    'CS-1: a load is aborted when the last who waits has left, or its time is over',
    withSource(async ({ rows, source, pass, node }) => {
      const one = rows()
      const callers = [new AbortController(), new AbortController()]
      const ends = callers.map(({ signal }) => one.get('a', { signal }).catch(({ code }) => code))
      while (source.loads.length === 0) await pass(10)
      for (const caller of callers) {
        expect(source.loads[0]?.aborted).toBe(false)
        caller.abort()
        await pass(1)
      }
      expect([source.loads[0]?.aborted, ...(await Promise.all(ends))]).toEqual([
        true,
        'cancelled',
        'cancelled',
      ])
      const hanging = cache(node(), 'hanging', { freshMs: 1, load: () => new Promise(() => {}) })
      await expect(hanging.get('a')).rejects.toMatchObject({ code: 'deadline-exceeded' })
    }),
  )

  it(
    'CI-1: a reader that comes after a change gets nothing from a load before it',
    withSource(async ({ rows, source, pass }) => {
      const [one, two] = [rows(), rows()]
      const early = one.get('a')
      while (source.loads.length === 0) await pass(10)
      await two.set('a', 2)
      expect(await Promise.all([early, one.get('a')])).toEqual([1, 2])
    }),
  )

  it(
    'CO-5: a near tier loses only the changed keys in a burst of writes',
    withSource(async ({ rows, source, pass, node }) => {
      const at = node()
      const [one, store] = [rows({ near }, at), await at.port('cache')]
      await one.getAll(['a', 'b'])
      source.row = 2
      await Promise.all(['a', ...keysOf(1_001)].map((key) => store.drop('rows', [key])))
      await pass(100)
      expect([await one.getAll(['a', 'b']), one.stats().nearHits]).toEqual([[2, 1], 1])
    }),
  )

  it(
    'BG-5: an old version is upgraded; what does not match is refused by name, and loaded again',
    withSource(async ({ rows, source, node, events }) => {
      await rows().get('a')
      const schema = z.string()
      expect(await rows({ schema, version: 2, upgrade: { 1: String } }).get('a')).toBe('1')
      const mismatch = { code: 'schema-mismatch', message: expect.stringContaining('cache "rows"') }
      expect(await cache(node(), 'rows', { freshMs: 60_000, schema }).get('a')).toBeUndefined()
      expect(events.splice(0)).toContain('cacheValueRefused')
      await expect(rows({ schema }).set('a', 7)).rejects.toMatchObject(mismatch)
      source.row = 'text'
      expect([await rows({ schema }).get('a'), await rows().get('a'), source.saves]).toEqual([
        'text',
        'text',
        0,
      ])
      expect(events).toContain('cacheValueRefused')
    }),
  )

  it(
    'CS-4: a value that is too large is given out, reported, and kept only in the near tier',
    withSource(async ({ rows, source, events, pass }) => {
      source.row = 'x'.repeat(2 ** 24)
      const one = rows({ near })
      await one.delete('connect')
      for (const _ of [1, 2])
        expect(await pass(10_000).then(() => one.get('a'))).toHaveLength(2 ** 24)
      expect([source.loads.length, events.includes('cacheValueRefused')]).toEqual([1, true])
      await rows().set('a', 2)
      expect(await pass(100).then(() => one.get('a'))).toBe(2)
    }),
  )
})

describe('writing', () => {
  it(
    'CS-5, CW-1: without its store it loads few at a time, and a saved value is dropped later',
    withSource(async ({ rows, source, pass, node, world, events }) => {
      const engine = world.embedded()
      await pass(2_000)
      const one = rows({ concurrency: 2 }, node({ cache: engine }))
      await one.get('a')
      engine.process.kill()
      await expect(one.set('a', 2)).rejects.toMatchObject({
        outcome: 'unknown',
        details: { saved: true },
      })
      const results = Promise.all(keysOf(6).map((key) => one.get(key)))
      await pass(50)
      expect(source.loads).toHaveLength(3)
      expect(await results).toEqual([2, 2, 2, 2, 2, 2])
      engine.process.restart()
      await pass(5_000)
      expect(await one.get('a')).toBe(2)
      expect(events.filter((name) => /Lost|Found/.test(name))).toEqual(['cacheLost', 'cacheFound'])
    }),
  )

  it(
    'CW-1: a refused save leaves the copies; one that may have happened, or happens late, drops them',
    withSource(async ({ rows, source, pass }) => {
      const one = rows()
      await one.get('a')
      source.isDown = true
      await expect(one.set('a', 2)).rejects.toMatchObject({ code: 'refused' })
      expect(await one.get('a')).toBe(1)
      source.isDown = false
      async function save() {
        source.row = 2
        await pass(12_000)
        source.row = 3
      }
      await expect(rows({ save }).set('a', 3)).rejects.toMatchObject({ outcome: 'unknown' })
      expect(await one.get('a')).toBe(2)
      await pass(3_000)
      expect(await one.get('a')).toBe(3)
    }),
  )

  it(
    'CW-3, CW-4: write-behind is read at once, outlives its node and a failure, and saves the last value',
    withSource(async ({ rows, source, pass, node }) => {
      const [first, second] = [node(), node()]
      const [one, two] = [rows({ saveEveryMs: 1_000 }, first), rows({ saveEveryMs: 1_000 }, second)]
      for (const value of [2, 3, 4]) await one.set('a', value)
      await first.stop()
      source.isDown = true
      await second.start()
      await pass(3_000)
      expect([await two.get('a'), source.row]).toEqual([4, 1])
      source.isDown = false
      await pass(60_000)
      expect(source).toMatchObject({ row: 4, saves: 1 })
    }),
  )

  it(
    'CW-3: while the saves do not keep up, new keys are refused',
    withSource(async ({ rows, pass, node }) => {
      const at = node()
      const one = rows({ saveEveryMs: 1, timeoutMs: 60_000, save: () => pass(40_000) }, at)
      await at.start()
      // It shows that saves are slow, so that the others do not count as hanging.
      await one.set('first', 1).then(() => pass(45_000))
      await Promise.all(keysOf(70).map((key) => one.set(key, 2)))
      await pass(70_000)
      await expect(one.set('new', 2)).rejects.toMatchObject({ code: 'limit-exceeded' })
      await pass(60_000)
      await one.set('new', 2)
    }),
  )

  it(
    'CI-2: invalidate drops if and only if the transaction commits, though its node is gone by then',
    withSource(async ({ rows, source, pass, node }) => {
      const db = new DatabaseSync(':memory:')
      const [first, second] = [node({ database: sqlite(db) }), node({ database: sqlite(db) })]
      const [one, two] = [rows({}, first), rows({ near }, second)]
      db.exec('BEGIN')
      expect(() => one.invalidate(db, 'a')).toThrow('node.start()')
      db.exec('ROLLBACK')
      await Promise.all([first.start(), second.start(), two.get('a')])
      source.row = 2
      for (const [end, expected] of [
        ['ROLLBACK', 1],
        ['COMMIT', 2],
      ] as const) {
        db.exec('BEGIN')
        one.invalidate(db, 'a')
        await (end === 'COMMIT' ? first.stop({ drainMs: 0 }) : pass(1_000))
        db.exec(end)
        await pass(6_000)
        expect(await two.get('a')).toBe(expected)
      }
      expect(db.prepare('SELECT * FROM holdfast_outbox').all()).toEqual([])
    }),
  )

  it(
    'invalidate works again after the tables were emptied',
    withSource(async ({ rows, pass, node }) => {
      const db = new DatabaseSync(':memory:')
      const own = node({ database: sqlite(db) })
      const one = rows({}, own)
      await own.start()
      db.exec('DELETE FROM holdfast_database; BEGIN')
      expect(() => one.invalidate(db, 'a')).toThrow('try again')
      db.exec('ROLLBACK')
      await pass(100)
      db.exec('BEGIN')
      one.invalidate(db, 'a')
      db.exec('COMMIT')
    }),
  )
})
