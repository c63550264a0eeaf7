/**
 * Starts the handlers of all jobs, queues and topics. Each starts from a callback of its own, so it inherits no async
 * context from another message. When handlers have kept the event loop busy, the rest wait until timers and I/O have run, so
 * synchronous work does not starve heartbeats.
 */
import { processWide } from '../modules/process-wide.ts'
import type { Runtime } from '../runtime.ts'

/** Calls `start` soon, in the order of the calls. It must not throw. */
export type HandlerScheduler = (start: () => void) => void

/** After this time, no further handler starts in the same iteration of the event loop. */
const sliceMs = 10
/** A heartbeat takes several iterations, so after a longer slice the loop stays free for a share of that time. */
const cooldown = { afterMs: 40, share: 0.05, msMax: 50 } as const
/** Limits the callbacks in one iteration, because those that run after the slice has ended are wasted. */
const scheduledMax = 1_000

const byRuntime = processWide(
  'handler-turns.byRuntime',
  () => new WeakMap<object, HandlerScheduler>(),
)

export function getHandlerScheduler(runtime: Pick<Runtime, 'clock' | 'timers'>): HandlerScheduler {
  const scheduler = byRuntime.get(runtime) ?? createHandlerScheduler(runtime)
  byRuntime.set(runtime, scheduler)
  return scheduler
}

function createHandlerScheduler({
  clock,
  timers,
}: Pick<Runtime, 'clock' | 'timers'>): HandlerScheduler {
  const defer = timers.deferIsolated ?? timers.defer
  const waiting: (() => void)[] = []
  let scheduled = 0
  let sliceBeganMs: number | undefined
  let isCoolingDown = false

  function scheduleSteps(): void {
    if (isCoolingDown) return
    for (; scheduled < waiting.length && scheduled < scheduledMax; scheduled += 1) defer(step)
  }

  function step(): void {
    scheduled -= 1
    if (isCoolingDown) return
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
    isCoolingDown = busyMs >= cooldown.afterMs
    if (isCoolingDown) timers.schedule(Math.min(cooldown.msMax, busyMs * cooldown.share), resume)
    else scheduleSteps()
  }

  function resume(): void {
    isCoolingDown = false
    scheduleSteps()
  }

  return (start) => {
    waiting.push(start)
    scheduleSteps()
  }
}
