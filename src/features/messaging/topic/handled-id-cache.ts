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

export class HandledIdCache {
  readonly #timers: Timers
  readonly #ttlMs: number
  readonly #stopped: AbortSignal
  readonly #entries = new Map<number, { readonly cached: CachedIds; readonly timer: Timer }>()

  /** @param stopped clears the cache when it aborts. */
  constructor(timers: Timers, ttlMs: number, stopped: AbortSignal) {
    this.#timers = timers
    this.#ttlMs = ttlMs
    this.#stopped = stopped
    stopped.addEventListener('abort', () => {
      for (const partition of this.#entries.keys()) this.take(partition)
    })
  }

  /** Removes and returns the ids of a partition. */
  take(partition: number): CachedIds | undefined {
    const entry = this.#entries.get(partition)
    this.#entries.delete(partition)
    entry?.timer.cancel()
    return entry?.cached
  }

  put(partition: number, cached: CachedIds): void {
    this.take(partition)
    if (this.#stopped.aborted) return
    const timer = this.#timers.schedule(this.#ttlMs, () => void this.take(partition), {
      background: true,
    })
    this.#entries.set(partition, { cached, timer })
  }
}
