/**
 * Buffers deliveries until the handler can take them, for a consumer with batches, prefetching or a rate limit. The rate limit
 * is a sliding window: at most `count` messages start in any span of `everyMs`.
 */
import type { Delivery } from '../../ports/queue-store.ts'
import type { Runtime, Timer } from '../../runtime/index.ts'

export interface IntakeOptions {
  readonly runtime: Runtime
  /** The maximum number of messages in one call. */
  readonly sizeMax: number
  /** The maximum number of concurrent calls. */
  readonly callsMax: number
  readonly pace: { readonly count: number; readonly everyMs: number } | undefined
  begin(deliveries: readonly Delivery[]): void
  /** Whether an operator has paused the queue. Absent where the engine stores no pause. */
  readonly isQueuePaused: (() => Promise<boolean>) | undefined
  /** Called for each buffered message when the queue is paused. */
  giveBack(delivery: Delivery): void
}

/** How often the buffer checks for a pause while it holds messages. */
const pauseCheckMs = 1_000

export interface Intake {
  take(delivery: Delivery): void
  /**
   * Adds a delivery ahead of the ordinary ones.
   * @returns `false` if `countMax` such deliveries are already buffered.
   */
  takeFirst(delivery: Delivery, countMax: number): boolean
  /** How many calls could begin without waiting for another to end. */
  freeCalls(): number
  /** Begins no call until this has resolved. */
  pauseUntil(resumed: Promise<void> | undefined): void
  /** Frees the slot of a call that has ended or timed out. */
  ended(): void
  /** @returns the delivery, if it was still waiting. */
  remove(receipt: string): Delivery | undefined
  /**
   * Stops dispatching.
   * @returns the buffered deliveries.
   */
  close(): readonly Delivery[]
}

export function intake(options: IntakeOptions): Intake {
  const { runtime, sizeMax, callsMax, pace, begin, isQueuePaused, giveBack } = options
  const { clock, timers } = runtime
  /** A ring buffer with the start times of the last `count` messages. */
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

  /** Returns how many messages the rate limit allows now. If none, it sets a timer to try again. */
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

  /** Deferred, so that the deliveries of one response form one batch. */
  function nextSoon(): void {
    if (isDeferred) return
    isDeferred = true
    timers.defer(() => {
      isDeferred = false
      next()
      watchPause()
    })
  }

  /** A pause stops only the engine's deliveries, so buffered messages must be released. */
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
