/**
 * The oracle for windows: sums by the definition, from all events at once. It shares no code with the operator.
 */
import type { Window, WindowResult } from '../../../src/api/compute.ts'

export interface Sale {
  readonly id: string
  readonly key: string
  readonly at: number
  readonly cents: number
}

/** The options of an aggregation over sales. */
export const ofSales = {
  at: ({ at }: Sale): number => at,
  key: ({ key }: Sale): string => key,
  value: ({ cents }: Sale): number => cents,
}

export const lineOf = ({ key, start, end, value }: WindowResult<unknown>): string =>
  `${key} ${new Date(start).getTime()} ${new Date(end).getTime()} ${value}`

/**
 * @param firstStartOf the start of the first window that was still open for a sale.
 * @returns lines as from `lineOf`, sorted.
 */
export function batchResult(
  window: Window,
  sales: readonly Sale[],
  firstStartOf = (_: Sale): number => -Infinity,
): string[] {
  const sums = new Map<string, number>()
  for (const sale of sales) {
    for (const [start, end] of spansOf(window, sale, sales)) {
      if (start < firstStartOf(sale)) continue
      const name = `${sale.key} ${start} ${end}`
      sums.set(name, (sums.get(name) ?? 0) + sale.cents)
    }
  }
  return [...sums].map((pair) => pair.join(' ')).sort()
}

function* spansOf(
  window: Window,
  { key, at }: Sale,
  sales: readonly Sale[],
): Iterable<[number, number]> {
  if (window.window !== 'session') {
    const { sizeMs, everyMs, offsetMs } = window
    const intoMs = (((at - offsetMs) % everyMs) + everyMs) % everyMs
    for (let start = at - intoMs; start + sizeMs > at; start -= everyMs)
      yield [start, start + sizeMs]
    return
  }
  const times = sales
    .filter((sale) => sale.key === key)
    .map((sale) => sale.at)
    .sort((one, other) => one - other)
  const first = times.reduceRight(
    (reach, time) => (time < reach && reach - time < window.gapMs ? time : reach),
    at,
  )
  const last = times.reduce(
    (reach, time) => (time > reach && time - reach < window.gapMs ? time : reach),
    at,
  )
  yield [first, last + window.gapMs]
}
