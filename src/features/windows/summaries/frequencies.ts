/**
 * Summaries that count how often something occurs: the most frequent values (Misra and Gries, 1982), and quantiles from
 * a histogram with logarithmic buckets (DDSketch: Masson, Rim and Lee, 2019).
 */

import { requireInteger, requireList, requireNumber } from '../../../core/options/arguments.ts'
import type { AsJson, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import { createSummary, jsonInput, numberInput, type Summary } from './summary.ts'

const countersMax = 10_000
/** The ratio between the bounds of adjacent buckets, for a relative error of 1 %. */
const growth = 1.01 / 0.99
/** Makes the bucket of the smallest positive number positive, so that a bucket has the sign of its values. */
const bucketOfOne = 40_000

/** Beyond `sizeMax`, all counters go down by the smallest, and those at zero are dropped. */
function createCounters<Item>(sizeMax: number) {
  function add(counts: Map<Item, number>, item: Item, by = 1): Map<Item, number> {
    counts.set(item, (counts.get(item) ?? 0) + by)
    if (counts.size <= sizeMax) return counts
    const least = Math.min(...counts.values())
    for (const [other, count] of counts) {
      if (count === least) counts.delete(other)
      else counts.set(other, count - least)
    }
    return counts
  }
  return {
    empty: () => new Map<Item, number>(),
    add,
    merge(counts: Map<Item, number>, other: Map<Item, number>) {
      for (const [item, by] of other) add(counts, item, by)
      return counts
    },
    save: (counts: Map<Item, number>) => [...counts],
    load: (saved: unknown) => new Map(saved as [Item, number][]),
  }
}

/**
 * The most frequent values, the most frequent first; a tie goes by their JSON. Exact up to 10,000 different values in a
 * window. Beyond that, a count may fall short by a ten-thousandth of the events, depending on their order.
 * @param count 1 to 100. A value has at most 500 characters of JSON.
 */
export function top<Value>(
  count: number,
  ...none: OnlyIfStoringChanges<Value, AsJson<Value>>
): Summary<Value, readonly AsJson<Value>[]>
export function top<Value>(count: number): Summary<Value, readonly Value[]>
export function top<Value>(count: number): Summary<Value, readonly Value[]> {
  requireInteger('count of top', count, 1, 100)
  return createSummary<string, Map<string, number>, readonly Value[]>({
    ...createCounters<string>(countersMax),
    name: 'top',
    // A hundred of them fit into one message.
    input: (value) => jsonInput(value, 500),
    result: (counts) =>
      [...counts]
        .sort((one, other) => other[1] - one[1] || (one[0] < other[0] ? -1 : 1))
        .slice(0, count)
        .map(([text]) => JSON.parse(text)),
  })
}

/**
 * For each share, the value at that rank (nearest rank), within 1 %. Values that span a factor of ten take 116 counters.
 * @param shares 1 to 100 numbers from 0 to 1: `[0.5, 0.99]`.
 */
export function quantiles(shares: readonly number[]): Summary<number, readonly number[]> {
  requireList('shares of quantiles', shares, 100)
  for (const share of shares) requireNumber('a share of quantiles', share, 0, 1)
  return createSummary<number, Map<number, number>, readonly number[]>({
    ...createCounters<number>(Infinity),
    name: 'quantiles',
    input: (value) => bucketOf(numberInput(value)),
    result(counts) {
      let total = 0
      const ranks = [...counts]
        .sort(([one], [other]) => one - other)
        .map(([bucket, count]) => {
          total += count
          return { bucket, rank: total }
        })
      return shares.map((share) =>
        bucketMidpoint(ranks.find(({ rank }) => rank / total >= share)?.bucket ?? Number.NaN),
      )
    },
  })
}

function bucketOf(value: number): number {
  if (value === 0) return 0
  return Math.sign(value) * (bucketOfOne + Math.ceil(Math.log(Math.abs(value)) / Math.log(growth)))
}

function bucketMidpoint(bucket: number): number {
  return (Math.sign(bucket) * 2 * growth ** (Math.abs(bucket) - bucketOfOne)) / (growth + 1)
}
