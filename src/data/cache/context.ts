/**
 * The state that the components of one cache share: its name, stop signal, logical clock and counters. A hit is faster than a
 * call to the observer, so the counters are flushed once a second.
 */

import type { HoldfastNode } from '../../ports/node.ts'
import type { Timer } from '../../runtime/clock.ts'
import type { RunningCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { sleep } from '../../runtime/sleep.ts'

/** Orders calls across processes by the wall clock, and within one millisecond of a process by `tick`. */
export type Timestamp = readonly [wallMs: number, tick: number]

export interface CacheContext {
  readonly node: HoldfastNode
  readonly name: string
  readonly stopped: AbortSignal
  /** What a shutdown waits for. A near hit is not counted, and neither is a wait for another process's load. */
  readonly calls: RunningCalls
  readonly counters: Counters
  /** Advances the logical clock that orders events in this process. */
  tick(): number
  timestamp(): Timestamp
  /** Does not keep the process alive, and ends early when the cache stops. */
  pause(durationMs: number): Promise<void>
}

/** After `drainMs`, abandoned loads and saves have this long to give back their keys. */
export const releaseMs = 1_000

const metrics = {
  nearHits: 'cacheNearHits',
  sharedHits: 'cacheSharedHits',
  staleHits: 'cacheStaleHits',
  misses: 'cacheMisses',
  loads: 'cacheLoads',
  evictions: 'cacheEvictions',
} as const
export type Counts = Record<keyof typeof metrics, number>

export interface Counters {
  readonly counts: Readonly<Counts>
  forUpdate(): Counts
}

export function createCacheContext(
  node: HoldfastNode,
  name: string,
  stopped: AbortSignal,
  calls: RunningCalls,
): CacheContext {
  const { timers, clock } = node.runtime
  const counts = { nearHits: 0, sharedHits: 0, staleHits: 0, misses: 0, loads: 0, evictions: 0 }
  let reported = { ...counts }
  let timer: Timer | undefined
  let ticks = 0

  function report(): void {
    timer?.cancel()
    timer = undefined
    for (const kind of Object.keys(metrics) as (keyof Counts)[]) {
      const by = counts[kind] - reported[kind]
      if (by > 0) node.observer.count(metrics[kind], { cache: name }, by)
    }
    reported = { ...counts }
  }
  function forUpdate(): Counts {
    timer ??= timers.schedule(1_000, report, { background: true })
    return counts
  }
  stopped.addEventListener('abort', report, { once: true })
  return {
    node,
    name,
    stopped,
    calls,
    counters: { counts, forUpdate },
    tick: () => ++ticks,
    timestamp: () => [Math.round(clock.wallMs()), ++ticks],
    pause: (durationMs) =>
      sleep(timers, durationMs, { signal: stopped, background: true }).catch(() => {}),
  }
}
