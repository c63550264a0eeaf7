/**
 * Group commit for the changes of a cache in a SQL table. A batch is one entry of the change log, so a burst of writes does
 * not push the watchers out of it. One batch of a space runs at a time, because they would wait for its row anyway.
 */
import type { CacheAnswer, CacheStore } from '../../../core/ports/data/cache-store.ts'
import {
  createBatcher,
  type SendBatch,
  splitOnRefusal,
} from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { batchLengthMax, type CacheKey } from './batched-leases.ts'

/** Without `put`, it drops the key. */
export interface Change {
  readonly key: string
  readonly put?: readonly [value: string, retainMs: number]
  /** The answer must be what the key held. */
  readonly isTake?: boolean
}

export interface ChangeCalls extends Pick<CacheStore, 'put' | 'drop'> {
  take(key: CacheKey): Promise<CacheAnswer>
}

/** @param write gets up to 100 distinct keys. */
export function batchedChanges(
  { defer }: Timers,
  write: (space: string, changes: readonly Change[]) => ReturnType<SendBatch<Change, CacheAnswer>>,
): ChangeCalls {
  const writers = new Map<string, (change: Change) => Promise<CacheAnswer>>()
  function change(space: string, request: Change): Promise<CacheAnswer> {
    const writer =
      writers.get(space) ??
      createBatcher<Change, CacheAnswer>({
        defer,
        sizeMax: 100,
        inFlightMax: 1,
        failuresMax: 2,
        keyOf: ({ key }) => key,
        weight: { of: ({ put }) => put?.[0].length ?? 0, max: batchLengthMax },
        send: splitOnRefusal((changes) => write(space, changes)),
      })
    writers.set(space, writer)
    return writer(request)
  }
  return {
    put: async (space, key, ...put) => void (await change(space, { key, put })),
    drop: async (space, keys) =>
      void (await Promise.all(keys.map((key) => change(space, { key })))),
    take: ({ space, key }) => change(space, { key, isTake: true }),
  }
}
