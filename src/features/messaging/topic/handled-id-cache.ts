/**
 * Keeps the handled ids of a revoked partition for a while. Kafka's groups revoke all partitions in every rebalance and give
 * most of them back, and reading ten minutes of each again would stall a busy topic.
 */
import type { Position } from '../../../core/ports/log-store.ts'
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import type { HandledIds } from './handled-ids.ts'

export interface CachedIds {
  readonly ids: HandledIds
  /** The position of the last entry that the ids cover. */
  readonly position: Position
}

export interface HandledIdCache {
  put(partition: number, cached: CachedIds): void
  /** Removes and returns the ids of a partition. */
  take(partition: number): CachedIds | undefined
}

/** @param stopped clears the cache when it aborts. */
export function createHandledIdCache(
  timers: Timers,
  ttlMs: number,
  stopped: AbortSignal,
): HandledIdCache {
  const entries = new Map<number, { readonly cached: CachedIds; readonly timer: Timer }>()
  function take(partition: number): CachedIds | undefined {
    const entry = entries.get(partition)
    entries.delete(partition)
    entry?.timer.cancel()
    return entry?.cached
  }
  stopped.addEventListener('abort', () => {
    for (const partition of entries.keys()) take(partition)
  })
  return {
    take,
    put(partition, cached) {
      take(partition)
      if (stopped.aborted) return
      const timer = timers.schedule(ttlMs, () => void take(partition), { background: true })
      entries.set(partition, { cached, timer })
    },
  }
}
