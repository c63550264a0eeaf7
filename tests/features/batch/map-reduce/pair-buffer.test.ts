import { expect, it } from 'vitest'
import { PairBuffer } from '../../../../src/features/batch/map-reduce/pair-buffer.ts'
import type { Pair } from '../../../../src/features/batch/map-reduce/values.ts'

type Combine = (key: string, values: Iterable<unknown>) => unknown

/** A number at every place but one for the key `mixed`, and more keys than have slots. */
const pairs: Pair[] = [
  ...Array.from({ length: 300 }, (_, index): Pair[] => [
    ['numbers', index],
    ['mixed', index === 100 ? '7' : index],
  ]).flat(),
  ...Array.from({ length: 18_000 }, (_, index): Pair => [`key-${index % 9_000}`, index]),
]

it.each<[string, Combine]>([
  ['the sum', (_key, values) => [...values].reduce((sum: number, one) => sum + Number(one), 0)],
  ['the last value', (_key, values) => [...values].at(-1)],
  ['a text of all values', (_key, values) => [...values].join()],
])('MR-3: combining early does not change %s', (_name, combine) => {
  const buffer = new PairBuffer({ map: () => [], combine, reduce: combine })
  buffer.add(pairs)
  const { keys, groupOf } = buffer.groupByKey()
  expect([...keys]).toHaveLength(9_002)
  expect(groupOf('numbers').length).toBeLessThan(300)
  for (const key of ['numbers', 'mixed', 'key-0', 'key-8999']) {
    const values = pairs.filter(([name]) => name === key).map(([, value]) => value)
    expect(combine(key, groupOf(key))).toEqual(combine(key, values))
  }
})
