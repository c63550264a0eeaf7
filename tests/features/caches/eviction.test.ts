import { expect, it } from 'vitest'
import { createBoundedMap, type Eviction, lfu, lru } from '../../../src/features/caches/eviction.ts'

const entriesMax = 100

function filled(eviction: Eviction) {
  const counts = { added: 0, evicted: 0 }
  const map = createBoundedMap(eviction, () => {
    counts.evicted += 1
  })
  /** @returns the hits of the last round. */
  function read(prefix: string, keys: number, rounds = 1): number {
    if (rounds > 1) read(prefix, keys, rounds - 1)
    const before = counts.added
    for (let index = 0; index < keys; index += 1) {
      if (map.get(prefix + index)) continue
      map.set(prefix + index, {})
      counts.added += 1
    }
    return keys - (counts.added - before)
  }
  return { map, counts, read }
}

it.each([lru({ entriesMax }), lfu({ entriesMax })])(
  'CA-1, CA-3: $eviction is bounded, and counts each eviction once',
  (eviction) => {
    const { map, counts, read } = filled(eviction)
    read('key', 300, 3)
    expect([map.size, counts.added - counts.evicted]).toEqual([entriesMax, entriesMax])
    for (let index = 0; index < 300; index += 1) map.delete(`key${index}`)
    expect([map.size, counts.added - counts.evicted]).toEqual([0, entriesMax])
  },
)

it('CA-2: a scan pushes the hot keys out of lru, and not out of lfu', () => {
  const [recent, frequent] = [lru, lfu].map((eviction) => {
    const { read } = filled(eviction({ entriesMax }))
    read('hot', 80, 10)
    read('scan', 1_000)
    return read('hot', 80)
  })
  expect(recent).toBe(0)
  expect(frequent).toBeGreaterThan(72)
})

it('CA-2: keys that were hot once give way to those that are hot now', () => {
  const { read } = filled(lfu({ entriesMax }))
  read('old', 100, 100)
  expect(read('new', 80, 40)).toBeGreaterThan(72)
})

it('lfu follows lru where keys are busy for a while and then never again', () => {
  const [recent, frequent] = [lru, lfu].map((eviction) => {
    const { read } = filled(eviction({ entriesMax }))
    let hits = 0
    for (let order = 0; order < 2_000; order += 1) {
      hits += read(`${order}/`, 1) + read(`${order - 30}/`, 1)
    }
    return hits
  })
  expect(frequent).toBeGreaterThan(0.95 * recent)
})

it('lfu keeps most of a loop that is larger than the cache', () => {
  expect(filled(lfu({ entriesMax })).read('row', 150, 5)).toBeGreaterThan(90)
})

const bytesMax = 10_000

it.each(
  [lru, lfu].flatMap((policy) => [policy({ bytesMax }), policy({ bytesMax, entriesMax: 5 })]),
)(
  '$eviction keeps within bytesMax and $entriesMax entries, and returns only the latest item',
  (eviction) => {
    const map = createBoundedMap<{ bytes: number }>(eviction, () => {})
    const latest = new Map<string, { bytes: number }>()
    let seed = 1
    const below = (limit: number) => {
      seed = (seed * 48_271) % 2_147_483_647
      return seed % limit
    }
    let fullest = 0
    for (let round = 0; round < 200; round += 1) {
      for (let step = 0; step < 50; step += 1) {
        const key = `key${below(40)}`
        const item = { bytes: 200 + below(below(10) === 0 ? 12_000 : 600) }
        latest.set(key, item)
        if (below(8) === 0) map.delete(key)
        else map.set(key, item, item.bytes)
        map.get(`key${below(40)}`)
      }
      const kept = [...latest].filter(([key, item]) => map.get(key) === item)
      expect(kept).toHaveLength(map.size)
      expect(map.size).toBeLessThanOrEqual(eviction.entriesMax)
      fullest = Math.max(
        fullest,
        kept.reduce((sum, [, item]) => sum + item.bytes, 0),
      )
      if (round % 50 === 0) map.clear()
    }
    expect(fullest).toBeGreaterThan(0.9 * bytesMax)
    expect(fullest).toBeLessThanOrEqual(bytesMax)
  },
)
