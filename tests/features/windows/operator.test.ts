import { expect, it } from 'vitest'
import {
  average,
  count,
  distinct,
  fold,
  max,
  min,
  quantiles,
  sessionWindow,
  sliding,
  sum,
  top,
  tumbling,
  type Window,
} from '../../../src/api/compute.ts'
import { createOpenWindows } from '../../../src/features/windows/operator/open-windows.ts'
import { getAccumulator } from '../../../src/features/windows/summaries/summary.ts'
import { createDraws } from '../../../src/testing/simulator/seeded-random.ts'
import { batchResult } from '../../scenarios/windows/batch-result.sim.ts'

const range = (length: number): number[] => [...Array(length).keys()]
const sums = getAccumulator('', sum())
const operatorOf = (window: Window, windowsMax = 1_000) =>
  createOpenWindows({ window, accumulator: sums, windowsMax }, { closedMs: -1e9, importedMs: -1e9 })
const linesOf = (rows: readonly (readonly [string, number, number, unknown])[]): string[] =>
  rows.map(([key, start, end, state]) => `${key} ${start} ${end} ${sums.result(state)}`)

it.each([
  tumbling({ sizeMs: 10, offsetMs: -3 }),
  sliding({ sizeMs: 10, everyMs: 4 }),
  sessionWindow({ gapMs: 6 }),
])(
  'SW-2, SW-3, SW-4: $window gives the batch answer in any order within the lateness',
  (window) => {
    for (const seed of range(100)) {
      const draws = createDraws(seed)
      const lateMaxMs = draws.below(30)
      const sales = range(40).map((index) => {
        const at = draws.below(100) - 50
        return {
          id: '',
          key: draws.pick(['a', 'b']),
          at,
          cents: 2 ** index,
          arrival: at + draws.below(lateMaxMs + 1),
        }
      })
      const windows = operatorOf(window)
      const results = []
      for (const { key, at, cents } of sales.sort((one, other) => one.arrival - other.arrival)) {
        windows.add(key, at, cents)
        results.push(...linesOf(windows.close(at - lateMaxMs, Infinity)))
      }
      const last = linesOf(windows.close(1e9, Infinity))
      expect([...results, ...last].sort(), `seed ${seed}`).toEqual(batchResult(window, sales))
      expect(windows.size()).toBe(0)
    }
  },
)

it('SW-1, SW-6: an event counts in its open windows, and takes one slice of windowsMax', () => {
  const windows = operatorOf(sliding({ sizeMs: 15, everyMs: 5 }), 2)
  windows.add('a', 7, 1)
  expect(linesOf(windows.close(15, Infinity))).toEqual(['a -5 10 1', 'a 0 15 1'])
  expect([windows.add('a', 8, 2), windows.add('a', 4, 4), windows.add('b', 9, 8)]).toEqual([
    true,
    false,
    true,
  ])
  expect(() => windows.add('a', 12, 16)).toThrow('windowsMax is 2')
  expect(linesOf(windows.close(99, Infinity)).sort()).toEqual(['a 5 20 3', 'b 5 20 8'])
})

it('SW-6: a leap of the watermark closes a bounded number of windows at a time', () => {
  const windows = operatorOf(sliding({ sizeMs: 100, everyMs: 1 }))
  for (const key of 'abc') windows.add(key, 0, 1)
  expect([windows.close(999, 4).length, windows.time.closedMs]).toEqual([6, 2])
  expect([windows.close(999, 999).length, windows.time.closedMs]).toEqual([294, 999])
})

it('a fold refuses a state that JSON would change, and several summaries are checked by name', () => {
  const list = { name: 'list', merge: (one) => one, result: (state) => state }
  const add = (state, value) => [...state, value]
  expect(() => fold({ ...list, add, empty: () => new Set() })).toThrow('state of the fold "list"')
  expect(() => fold({ ...list, add, empty: () => ({ low: Infinity }) })).toThrow('has Infinity')
  expect(() => fold({ ...list, add, empty: () => [] }).summary([new Date(0)])).toThrow('plain')
  expect(() => fold({ ...list, add: () => {}, empty: () => [] }).summary([1])).toThrow('undefined')
  expect(() => getAccumulator('summary', { low: min })).toThrow('low in summary is')
  expect(getAccumulator('', { b: max(), a: min() }).name).toBe(
    getAccumulator('', { a: min(), b: max() }).name,
  )
})

it('SW-3: a sum is the exact sum, rounded once', () => {
  expect(sum().summary(Array(10).fill(0.1))).toBe(1)
  expect(sum().summary([2 ** 53, 1, 2 ** -60])).toBe(2 ** 53 + 2)
  const draws = createDraws(1)
  for (const _ of range(500)) {
    const values = range(8).map(() => (draws.below(7) - 3) * 2 ** draws.below(120))
    expect(sum().summary(values)).toBe(
      Number(values.reduce((total, value) => total + BigInt(value), 0n)),
    )
  }
})

it('SW-2, SW-4: states that were stored and merged give the result of one state', () => {
  const values = range(900).map((index) => ((index * index) % 1_009) / 10)
  for (const made of [
    sum(),
    count(),
    min(),
    max(),
    average(),
    top<number>(3),
    distinct(),
    quantiles([0.5]),
  ]) {
    const { input, empty, add, merge, result, save, load } = getAccumulator('', made)
    function stored(part: number[]): unknown {
      const state = part.reduce((folded, value) => add(folded, input(value)), empty())
      const saved = JSON.parse(JSON.stringify(save?.(state) ?? state))
      return load?.(saved) ?? saved
    }
    for (const cutoff of [10, 450, 890]) {
      expect(result(merge(stored(values.slice(cutoff)), stored(values.slice(0, cutoff))))).toEqual(
        made.summary(values),
      )
    }
  }
  expect([count().summary([5, 6]), average().summary([5, 6])]).toEqual([2, 5.5])
})

it('distinct is exact up to 256, then within three standard errors', () => {
  expect(distinct().summary([...range(256), ...range(256)])).toBe(256)
  for (const length of [257, 3_000, 11_000, 60_000]) {
    expect(Math.abs(distinct().summary(range(length)) / length - 1)).toBeLessThan(0.048)
  }
})

it('quantiles are within 1 %, also of negative values and of zero', () => {
  const values = range(100).map((index) => (index - 30) ** 3 / 1_000)
  const found = quantiles(range(100).map((index) => (index + 1) / 100)).summary(values.toReversed())
  for (const [index, value] of values.entries()) {
    expect(Math.abs((found[index] as number) - value)).toBeLessThanOrEqual(
      Math.abs(value) * 0.010_001,
    )
  }
})

it('SW-6: top keeps the frequent values among more than it can count', () => {
  expect(top(2).summary(['c', 'b', 'a', 'c'])).toEqual(['c', 'a'])
  expect(
    top(1).summary(range(25_000).map((index) => (index % 1_000 === 0 ? 'often' : index))),
  ).toEqual(['often'])
})
