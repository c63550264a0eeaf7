/**
 * Keeps the handled ids of a revoked partition for a while. Kafka's groups revoke all partitions in every rebalance and give
 * most of them back, and reading ten minutes of each again would stall a busy topic.
 */
import type { Position } from '../../ports/log-store.ts'
import type { Timer, Timers } from '../../runtime/clock.ts'
import type { HandledIds } from './handled-ids.ts'

export interface KnownIds {
  readonly ids: HandledIds
  /** The position of the last entry that the ids cover. */
  readonly position: Position
}

export interface KeptIds {
  keep(partition: number, known: KnownIds): void
  /** Removes and returns the ids of a partition. */
  take(partition: number): KnownIds | undefined
}

/** @param stopped clears the cache when it aborts. */
export function keptIds(timers: Timers, keptMs: number, stopped: AbortSignal): KeptIds {
  const kept = new Map<number, { readonly known: KnownIds; readonly timer: Timer }>()
  function take(partition: number): KnownIds | undefined {
    const found = kept.get(partition)
    kept.delete(partition)
    found?.timer.cancel()
    return found?.known
  }
  stopped.addEventListener('abort', () => {
    for (const partition of kept.keys()) take(partition)
  })
  return {
    take,
    keep(partition, known) {
      take(partition)
      if (stopped.aborted) return
      const timer = timers.schedule(keptMs, () => void take(partition), { background: true })
      kept.set(partition, { known, timer })
    },
  }
}
