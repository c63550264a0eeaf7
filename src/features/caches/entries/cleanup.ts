/**
 * Deletes expired entries and enforces `entriesMax` in the background, on engines that do neither themselves.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { CacheStore } from '../../../core/ports/data/cache-store.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { CacheContext } from '../context.ts'
import { tagPrefix } from './keys.ts'

export interface Cleanup {
  /** @throws {CapabilityMissingError} the store cannot enforce `entriesMax`. */
  start(store: CacheStore): void
  countWrite(): void
  /** Enforces the limit if this process has written since the last time. Never rejects. */
  trim(): Promise<void>
}

const sweepEveryMs = 30_000

export function createCleanup(
  { node, name, stopped }: CacheContext,
  entriesMax: number | undefined,
): Cleanup {
  const { timers } = node.runtime
  const outageOf = (work: string) =>
    trackOutage(node, {
      task: `${work} of cache "${name}"`,
      responseTimeoutMs: 60_000,
      signal: stopped,
    })
  const sweeps = outageOf('expiry')
  const trims = outageOf('eviction')
  const wakes = notifier(timers)
  let store: CacheStore | undefined
  let writes = 0

  async function trim(): Promise<void> {
    if (writes === 0 || entriesMax === undefined || !store?.trim) return
    const covered = writes
    const limits = { entriesMax, prefix: tagPrefix, prefixedMax: 10 * entriesMax + 1_000 }
    try {
      await trims.track(store.trim(name, limits))
      writes = Math.max(0, writes - covered)
    } catch {
      writes = 1 // reported, and retried at the next interval
      wakes.clear()
    }
  }
  async function sweep(): Promise<void> {
    while (
      !stopped.aborted &&
      store?.sweep &&
      (await sweeps.track(store.sweep()).catch(() => false))
    );
  }
  async function repeat(work: () => Promise<void>, timeoutMs: number, wake = notifier(timers)) {
    for (;;) {
      await wake.wait({ timeoutMs, signal: stopped, background: true })
      if (stopped.aborted) return
      wake.clear()
      await work()
    }
  }

  return {
    trim,
    start(opened) {
      if (entriesMax !== undefined && !opened.trim) {
        throw new CapabilityMissingError(
          `entriesMax of the cache "${name}" needs SQLite, Postgres, MySQL or MariaDB; remove it, and limit the memory of the engine, such as maxmemory of Redis`,
        )
      }
      store = opened
      if (opened.sweep) void repeat(sweep, sweepEveryMs)
      // A check reads all keys of the cache, so a larger cache is checked less often.
      if (entriesMax !== undefined)
        void repeat(trim, Math.max(1_000, Math.ceil(entriesMax / 10)), wakes)
    },
    countWrite() {
      if (entriesMax === undefined) return
      writes += 1
      if (writes % Math.ceil(entriesMax / 10) === 0) wakes.notify()
    },
  }
}
