/**
 * The state that the components of one cache share: its name, stop signal, logical clock and counters.
 */

import type { HoldfastNode } from '../../core/ports/node.ts'
import type { RunningCalls } from '../../core/runtime/lifecycle/calls/running-calls.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { type Counters, createCounters } from './monitoring/counters.ts'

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

export function createCacheContext(
  node: HoldfastNode,
  name: string,
  stopped: AbortSignal,
  calls: RunningCalls,
): CacheContext {
  const { timers, clock } = node.runtime
  let ticks = 0
  return {
    node,
    name,
    stopped,
    calls,
    counters: createCounters(node, name, stopped),
    tick: () => ++ticks,
    timestamp: () => [Math.round(clock.wallMs()), ++ticks],
    pause: (durationMs) =>
      sleep(timers, durationMs, { signal: stopped, background: true }).catch(() => {}),
  }
}
