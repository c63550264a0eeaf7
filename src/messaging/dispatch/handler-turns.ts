/**
 * Starts the handlers of all queues and topics of a node. Each starts from a callback of its own, so it inherits no async
 * context from another message. When handlers have kept the event loop busy, the rest wait until timers and I/O have run, so
 * synchronous work does not starve heartbeats.
 */
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { Runtime } from '../../runtime/runtime.ts'

/** Calls `start` soon, in the order of the calls. It must not throw. */
export type HandlerTurns = (start: () => void) => void

/** After this time, no further handler starts in the same iteration of the event loop. */
const sliceMs = 10
/** A heartbeat takes several iterations, so after a longer slice the loop stays free for a share of that time. */
const rest = { afterMs: 40, share: 0.05, msMax: 50 } as const
/** Limits the callbacks in one iteration, because those that run after the slice has ended are wasted. */
const plannedMax = 1_000

const byRuntime = processWide('handler-turns.byRuntime', () => new WeakMap<object, HandlerTurns>())

export function handlerTurnsOf(runtime: Pick<Runtime, 'clock' | 'timers'>): HandlerTurns {
  const turns = byRuntime.get(runtime) ?? handlerTurns(runtime)
  byRuntime.set(runtime, turns)
  return turns
}

function handlerTurns({ clock, timers }: Pick<Runtime, 'clock' | 'timers'>): HandlerTurns {
  const defer = timers.deferIsolated ?? timers.defer
  const waiting: (() => void)[] = []
  let planned = 0
  let sliceBeganMs: number | undefined
  let isResting = false

  function plan(): void {
    if (isResting) return
    for (; planned < waiting.length && planned < plannedMax; planned += 1) defer(step)
  }

  function step(): void {
    planned -= 1
    if (isResting) return
    const nowMs = clock.monotonicMs()
    if (sliceBeganMs === undefined) {
      sliceBeganMs = nowMs
      timers.defer(endSlice)
    }
    if (nowMs - sliceBeganMs <= sliceMs) waiting.shift()?.()
  }

  function endSlice(): void {
    const busyMs = clock.monotonicMs() - (sliceBeganMs ?? 0)
    sliceBeganMs = undefined
    isResting = busyMs >= rest.afterMs
    if (isResting) timers.schedule(Math.min(rest.msMax, busyMs * rest.share), resume)
    else plan()
  }

  function resume(): void {
    isResting = false
    plan()
  }

  return (start) => {
    waiting.push(start)
    plan()
  }
}
