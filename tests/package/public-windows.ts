/**
 * The table of aggregations, their windows and summaries, for `public-api.ts`.
 */
import {
  aggregation,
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
} from '../../src/api/compute.ts'
import { topic } from '../../src/api/messaging.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { only, optional, options } from './places.ts'
import { atOnce, type Made, name, row } from './public-api.ts'

export function ofWindows(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const fixed = { sizeMs: only(10), offsetMs: { good: 0, legal: ['undefined', '-1'] } }
  const calls = {
    aggregation: row(aggregation, () => [
      only(node),
      // The table of topics has taken the hostile name that is legal.
      Object.assign(name(), { either: ['"__proto__"'] }),
      options({
        from: only(topic(node, 'sales')),
        where: optional(only(atOnce)),
        at: only(atOnce),
        key: optional(only(atOnce)),
        value: only(atOnce),
        summary: only(sum()),
        window: only(tumbling({ sizeMs: 10 })),
        lateMaxMs: only(0),
        quietMs: { good: 0, legal: ['undefined', '1e300'] },
        windowsMax: optional(only(1)),
        ttlMs: optional(only(1_000)),
      }),
    ]),
    tumbling: row(tumbling, () => [options(fixed)]),
    sliding: row(sliding, () => [options({ ...fixed, everyMs: only(5) })]),
    sessionWindow: row(sessionWindow, () => [options({ gapMs: only(5) })]),
    top: row(top, () => [only(3)]),
    quantiles: row(quantiles, () => [only([0.5])]),
    sum: row(sum, () => []),
    min: row(min, () => []),
    max: row(max, () => []),
    fold: row(fold, () => [
      options({
        name: name(),
        empty: only(() => 0),
        add: only(atOnce),
        merge: only(atOnce),
        result: only(atOnce),
      }),
    ]),
    count: row(count, () => []),
    average: row(average, () => []),
    distinct: row(distinct, () => []),
  }
  return { calls, objects: {} }
}
