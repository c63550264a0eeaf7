/**
 * The table of queues, for `public-api.ts`.
 */
import { queue } from '../../src/api/messaging.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import { any, only, optional, options, signal, text } from './places.ts'
import { letters, type Made, name, row, work } from './public-api.ts'

export function ofQueues(node: HoldfastNode): Pick<Made, 'calls' | 'objects'> {
  const orders = queue(node, 'orders')
  const capacityOptions = { signal, waitMs: optional(only(5)) }
  const message = {
    // Without an id by default, because the calls have different keys.
    id: { ...optional(text()), good: undefined },
    key: optional(text()),
    delayMs: optional(only(0)),
    urgent: optional(only(false)),
    coalesce: optional(only(false)),
    throttle: optional(only(false)),
    headers: { good: {}, legal: ['undefined', 'an object'] },
  }
  const consuming = {
    ttlMs: optional(only(1_000)),
    attemptsMax: optional(only(5)),
    holdMaxMs: optional(only(5_000)),
    backoff: optional(only({ baseMs: 5, capMs: 5 })),
    count: only(5),
    everyMs: only(5),
  }
  const calls = {
    queue: row(queue, () => [
      only(node),
      name(),
      options({
        lengthMax: optional(only(1_000)),
        retainMs: optional(only(1_000)),
        followers: optional(only('continue')),
        version: optional(only(1)),
        schema: optional(only(undefined)),
        upgrade: { good: {}, legal: ['undefined', 'an object'], either: ['a list'] },
      }),
    ]),
    'queue().send': row(orders.send, () => [any('a'), options({ ...capacityOptions, ...message })]),
    'queue().sendAll': row(orders.sendAll, () => [
      only([{ payload: 1 }]),
      options(capacityOptions),
    ]),
    'queue().consume': row(
      (...values: Parameters<typeof orders.consume>) => orders.consume(...values).stop(),
      () => [
        only(work),
        {
          ...options({ concurrency: optional(only(1)), ...consuming }),
          legal: ['undefined', 'an object'],
        },
      ],
    ),
    'queue().consumeAll': row(
      (...values: Parameters<typeof orders.consumeAll>) => orders.consumeAll(...values).stop(),
      () => [only(work), options({ batchMax: only(1), ...consuming })],
    ),
    'queue().cancel': row(orders.cancel, () => [text()]),
    'queue().deadLetters': row(orders.deadLetters, () => [letters]),
    'queue().discard': row(orders.discard, () => [{ good: ['a'], legal: [], either: ['a list'] }]),
    'queue().redrive': row(orders.redrive, () => [
      { good: 'all', legal: ['a list'] },
      { ...options({ count: only(5), everyMs: only(5) }), legal: ['undefined'] },
    ]),
  }
  return { calls, objects: { 'queue()': orders } }
}
