import { expect, it } from 'vitest'
import {
  byHash,
  byList,
  byPrefix,
  byRange,
  byRing,
  composite,
  requirePlacement,
  type ShardPlacement,
} from '../../../src/features/sharding/map/placement.ts'
import { type CanonicalKey, canonicalKey } from '../../../src/features/sharding/map/shard-key.ts'

function placed(given: ShardPlacement, databases: string[]) {
  const { assign, bucketOf } = requirePlacement('placement', given)
  return (...key: CanonicalKey) => assign(databases, [])[bucketOf(key)]
}

it('SH-1: keys that a column takes for equal have one form, and unclear ones are refused', () => {
  expect([7, '007', 7n].flatMap((key) => canonicalKey(key, ['integer']))).toEqual([7n, 7n, 7n])
  expect([7, '007', 7n].flatMap((key) => canonicalKey(key, ['text']))).toEqual(['7', '007', '7'])
  const uuid = '0189c3a2-abcd-7def-8000-00000000000a'
  expect(canonicalKey(uuid.toUpperCase(), ['uuid'])).toEqual([uuid])
  for (const key of [
    null,
    undefined,
    '',
    'a ',
    1.5,
    2 ** 53,
    new Date(0),
    new Uint8Array(1),
    ['a', 'b'],
  ]) {
    expect(() => canonicalKey(key, ['text'])).toThrow(/^shard key .*; expected/)
  }
})

it('SH-1: the bucket of a key is a stored format', () => {
  const { bucketOf } = requirePlacement('placement', byHash({ buckets: 1_024 }))
  expect([['ann'], [7n], ['DE', 7n]].map(bucketOf)).toMatchInlineSnapshot(`
    [
      924,
      647,
      211,
    ]
  `)
})

it.each([
  ['byHash', byHash({ buckets: 1_024 }), 0],
  ['byRing', byRing(), 64],
])('OR-1: %s moves buckets only to a new database', (_, placement, tolerance) => {
  const { assign } = requirePlacement('placement', placement)
  const before = assign(['b', 'c', 'd'], [])
  const moved = assign(['d', 'c', 'b', 'a'], before).filter((name, at) => name !== before[at])
  expect(new Set(moved)).toEqual(new Set('a'))
  expect(Math.abs(moved.length - 256)).toBeLessThanOrEqual(tolerance)
})

it('SH-1: ranges compare as their column does, and must not overlap', () => {
  const place = placed(byRange({ a: ['', '20'], b: ['20', '300'] }), ['a', 'b'])
  expect([-5n, 3n, 20n, 100n, '100', '3'].map((key) => place(key)).join('')).toBe('aabbab')
  expect(() => place(300n)).toThrow('shard key is 300n')
  expect(() => byRange({ a: ['a', 'n'], b: ['m', ''] })).toThrow('without overlap')
})

it('SH-1: the longest prefix wins', () => {
  const place = placed(byPrefix({ a: ['+4'], b: ['+49'], c: [''] }), ['a', 'b', 'c'])
  expect(['+4930', '+44', '+1'].map((key) => place(key))).toEqual(['b', 'a', 'c'])
  expect(() => byPrefix({ a: ['+4'], b: ['+4'] })).toThrow('twice')
})

it('SH-1: each part of a composite chooses one segment of the name', () => {
  const regions = composite([byList({ eu: ['DE', 'FR'], us: ['US'] }), byHash({ buckets: 8 })])
  const place = placed(regions, ['eu/1', 'eu/2', 'us/1'])
  const used = (country: string) => new Set([...'abcdefghij'].map((user) => place(country, user)))
  expect([used('FR'), used('US')]).toEqual([new Set(['eu/1', 'eu/2']), new Set(['us/1'])])
  expect(() => place('JP', 'a')).toThrow('shard key is "JP"')
})
