import { expect, it } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../src/api/codecs.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { lru } from '../../../src/features/caches/eviction.ts'
import { eventRecorder } from '../../../src/testing/event-recorder.ts'
import { withNode } from '../../../src/testing/with-node.ts'

const [freshMs, near] = [60_000, lru({ entriesMax: 10 })]
const rules = () => ({ banned: new Set(['mallory']), since: new Date(0), cents: 5n })

it(
  'a hit of the near tier shares the plain parts, and no caller can change the others',
  withNode(async ({ node }) => {
    const make = () => ({ ...rules(), lines: [{ sku: 'soap' }], marks: [Uint8Array.of(1)] })
    const rows = cache(node, 'rules', { freshMs, near, load: async () => make() })
    const hits = []
    for (const _ of [1, 2, 3]) {
      const value = await rows.get('eu')
      expect(value).toEqual(make())
      value.since.setTime(5)
      value.banned.clear()
      value.marks[0].fill(0)
      value.cents = 0n
      hits.push(value)
    }
    expect(hits[1].lines).toBe(hits[2].lines)
    expect(Object.isFrozen(hits[1].lines[0])).toBe(true)
  }),
)

it(
  'the lossless codec gives each caller its own equal value, on a miss and on both hits',
  withNode(async ({ node, another }) => {
    await using other = another()
    await using plain = another()
    const options = { freshMs, near, codec: lossless, load: async () => rules() }
    const [here, there] = [cache(node, 'rules', options), cache(other, 'rules', options)]
    for (const one of [here, here, here, there, there, there]) {
      const value = await one.get('eu')
      expect(value).toEqual(rules())
      value.banned.clear()
      value.since.setTime(1)
    }
    expect([here.stats().loads, there.stats().loads]).toEqual([1, 0])
    expect(there.stats().nearHits).toBeGreaterThan(0)
    await expect(cache(plain, 'rules', { freshMs }).get('eu')).resolves.toBeUndefined()
  }),
)

it(
  'a shared value is frozen below a part that its schema froze',
  withNode(async ({ node }) => {
    const schema = z.object({ tags: z.array(z.string()) }).readonly()
    const rows = cache(node, 'rows', { freshMs, near, schema, load: async () => ({ tags: ['a'] }) })
    expect(Object.isFrozen((await rows.get('1')).tags)).toBe(true)
  }),
)

it(
  'a shared value with a cycle and many parts is frozen whole',
  withNode(async ({ node }) => {
    const schema = z.array(z.object({ id: z.number() })).transform((rows) => {
      const table = { rows }
      for (const row of rows) Object.assign(row, { table })
      return table
    })
    const load = async () => Array.from({ length: 100 }, (_, id) => ({ id }))
    const table = await cache(node, 'tables', { freshMs, near, schema, load }).get('1')
    expect([table, table.rows, ...table.rows].filter((part) => !Object.isFrozen(part))).toEqual([])
  }),
)

it(
  'write-behind applies a transform once',
  withNode(async ({ node }) => {
    const prices = cache(node, 'prices', {
      freshMs,
      saveEveryMs: 60_000,
      schema: z.number().transform((euros) => euros * 100),
      load: async () => 1,
      save: async () => {},
    })
    await prices.set('soap', 5)
    expect([await prices.get('soap'), await prices.get('soap')]).toEqual([500, 500])
  }),
)

it(
  'a save that fails after its write is unknown, and leaves no old copy',
  withNode(async ({ node }) => {
    let row = 1
    const cause = new UnavailableError('the second call failed')
    async function save(_key, value) {
      row = value
      throw cause
    }
    const rows = cache(node, 'rows', { freshMs, load: async () => row, save })
    await rows.get('1')
    await expect(rows.set('1', 2)).rejects.toMatchObject({
      outcome: 'unknown',
      code: 'unavailable',
    })
    expect(await rows.get('1')).toBe(2)
  }),
)

it(
  'a write-behind that kills its process is parked alone, and saved when it is set again',
  withNode(async ({ another, world }) => {
    await using node = another({ otherwise: world.embedded() })
    const { events, observer } = eventRecorder()
    const saved = []
    let deaths = 0
    const options = { freshMs, saveEveryMs: 1_000, timeoutMs: 1_000, load: async () => 'source' }
    const rows = cache(node, 'rows', { ...options, save: async () => {} })
    await rows.set('a', 'poison')
    await rows.set('b', 'fine')
    await sleep(node.runtime.timers, 2_000)
    const service = world.process(
      'service',
      async (own) => {
        async function save(_key, value) {
          if (value === 'poison') {
            deaths += 1
            node.runtime.timers.schedule(0, () => {
              service.kill()
              service.restart()
            })
          }
          await sleep(own.runtime.timers, 100)
          saved.push(value)
        }
        cache(own, 'rows', { ...options, save })
        await own.start()
      },
      {
        namespace: 'test',
        observe: [observer],
      },
    )
    await sleep(node.runtime.timers, 120_000)
    expect([deaths, saved, await rows.get('a')]).toEqual([5, ['fine'], 'poison'])
    expect(events.filter(({ name }) => name === 'cacheSaveParked')).toMatchObject([{ key: 'a' }])
    await rows.set('a', 'fixed')
    await sleep(node.runtime.timers, 10_000)
    expect(saved).toEqual(['fine', 'fixed'])
  }),
)
