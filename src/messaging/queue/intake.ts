/**
 * The intake of a consumer that takes batches, prefetches or keeps a pace: messages wait here, delivered and not begun, until
 * the handler may have them. Never more than `count` begin in any span of `everyMs` (a sliding window, so that no
 * two bursts meet at its edge).
 */
import type { Delivery } from '../../ports/queue-store.ts'
import type { Runtime, Timer } from '../../runtime/index.ts'

export interface IntakeOptions {
  readonly runtime: Runtime
  /** Messages in one call. */
  readonly sizeMax: number
  /** Calls at once. */
  readonly callsMax: number
  readonly pace: { readonly count: number; readonly everyMs: number } | undefined
  begin(deliveries: readonly Delivery[]): void
  /** Whether an operator has paused the queue. Absent where the engine stores no pause. */
  readonly isQueuePaused: (() => Promise<boolean>) | undefined
  /** Gets each message that waits while the queue is paused. */
  giveBack(delivery: Delivery): void
}

/** How often the intake asks whether the queue is paused, while messages wait. */
const pauseCheckMs = 1_000

export interface Intake {
  take(delivery: Delivery): void
  /** Puts it before those of `take`. @returns `false`, and leaves it, if `countMax` such messages wait already. */
  takeFirst(delivery: Delivery, countMax: number): boolean
  /** How many calls could begin without waiting for another to end. */
  freeCalls(): number
  /** Begins no call until this has resolved. */
  pauseUntil(resumed: Promise<void> | undefined): void
  /** A call is over, even if its handler never returns: the next may begin. */
  ended(): void
  /** @returns the delivery, if it was still waiting. */
  remove(receipt: string): Delivery | undefined
  /** Begins no more. @returns what was waiting. */
  close(): readonly Delivery[]
}

export function intake(options: IntakeOptions): Intake {
  const { runtime, sizeMax, callsMax, pace, begin, isQueuePaused, giveBack } = options
  const { clock, timers } = runtime
  /** When the last `count` messages began; the oldest is at `oldest`. */
  const begun: number[] = []
  let oldest = 0
  let waiting: Delivery[] = []
  /** How many at the front of `waiting` came by `takeFirst`. */
  let first = 0
  let calls = 0
  let pauses = 0
  let isDeferred = false
  let timer: Timer | undefined
  let pauseCheck: Timer | undefined

  /** How many may begin now; if none, a timer looks again. */
  function allowed(): number {
    if (pace === undefined) return sizeMax
    const nowMs = clock.monotonicMs()
    let free = pace.count - begun.length
    for (let at = oldest; free < sizeMax && free < pace.count; at = (at + 1) % pace.count) {
      if (nowMs < (begun[at] ?? 0) + pace.everyMs) break
      free += 1
    }
    if (free === 0) {
      timer ??= timers.schedule((begun[oldest] ?? 0) + pace.everyMs - nowMs, () => {
        timer = undefined
        next()
      })
    }
    return free
  }

  function note(count: number): void {
    if (pace === undefined) return
    const nowMs = clock.monotonicMs()
    for (let left = count; left > 0; left--) {
      if (begun.length < pace.count) begun.push(nowMs)
      else {
        begun[oldest] = nowMs
        oldest = (oldest + 1) % pace.count
      }
    }
  }

  function next(): void {
    while (waiting.length > 0 && calls < callsMax && pauses === 0) {
      const size = Math.min(sizeMax, allowed())
      if (size === 0) return
      const batch = waiting.splice(0, size)
      first = Math.max(0, first - batch.length)
      note(batch.length)
      calls += 1
      begin(batch)
    }
  }

  /** What one answer of the engine brings belongs into one batch. */
  function nextSoon(): void {
    if (isDeferred) return
    isDeferred = true
    timers.defer(() => {
      isDeferred = false
      next()
      watchPause()
    })
  }

  /** A pause stops only the engine's deliveries, so what waits here must go back. */
  function watchPause(): void {
    if (isQueuePaused === undefined || pauseCheck !== undefined || waiting.length === 0) return
    const check = async (): Promise<void> => {
      // The consumer's own requests report an engine that fails.
      const isPaused = waiting.length > 0 && (await isQueuePaused().catch(() => false))
      pauseCheck = undefined
      if (isPaused) for (const delivery of removeAll()) giveBack(delivery)
      watchPause()
    }
    pauseCheck = timers.schedule(pauseCheckMs, () => void check(), { background: true })
  }

  function removeAll(): readonly Delivery[] {
    const left = waiting
    waiting = []
    first = 0
    return left
  }

  return {
    take(delivery) {
      waiting.push(delivery)
      nextSoon()
    },
    freeCalls: () => callsMax - calls,
    takeFirst(delivery, countMax) {
      if (first >= countMax) return false
      waiting.splice(first++, 0, delivery)
      nextSoon()
      return true
    },
    pauseUntil(resumed) {
      pauses += 1
      void Promise.resolve(resumed).then(() => {
        pauses -= 1
        next()
      })
    },
    ended() {
      calls -= 1
      next()
    },
    remove(receipt) {
      const at = waiting.findIndex((delivery) => delivery.receipt === receipt)
      if (at >= 0 && at < first) first -= 1
      return at < 0 ? undefined : waiting.splice(at, 1)[0]
    },
    close() {
      timer?.cancel()
      pauseCheck?.cancel()
      return removeAll()
    },
  }
}
