/**
 * Buffers deliveries until the handler can take them, for a consumer with batches, prefetching or a rate limit. The rate limit
 * is a sliding window: at most `count` messages start in any span of `everyMs`.
 */
import type { Delivery } from '../../../core/ports/queue-store.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface DeliveryBufferOptions {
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
  release(delivery: Delivery): void
}

/** How often the buffer checks for a pause while it holds messages. */
const pauseCheckMs = 1_000

export interface DeliveryBuffer {
  push(delivery: Delivery): void
  /**
   * Adds a delivery ahead of the ordinary ones.
   * @returns `false` if `countMax` such deliveries are already buffered.
   */
  pushFront(delivery: Delivery, countMax: number): boolean
  /** How many calls could begin without waiting for another to end. */
  freeCalls(): number
  /** Begins no call until this has resolved. */
  pauseUntil(resumed: Promise<void> | undefined): void
  /** Frees the slot of a call that has ended or timed out. */
  onCallEnded(): void
  /** @returns the delivery, if it was still waiting. */
  remove(receipt: string): Delivery | undefined
  /**
   * Stops dispatching.
   * @returns the buffered deliveries.
   */
  close(): readonly Delivery[]
}

export function createDeliveryBuffer(options: DeliveryBufferOptions): DeliveryBuffer {
  const { runtime, sizeMax, callsMax, pace, begin, isQueuePaused, release } = options
  const { clock, timers } = runtime
  /** A ring buffer with the start times of the last `count` messages. */
  const startTimes: number[] = []
  let oldest = 0
  let waiting: Delivery[] = []
  /** How many at the front of `waiting` came by `pushFront`. */
  let frontCount = 0
  let calls = 0
  let pauses = 0
  let isDeferred = false
  let timer: Timer | undefined
  let pauseCheck: Timer | undefined

  /** Returns how many messages the rate limit allows now. If none, it sets a timer to try again. */
  function allowedStarts(): number {
    if (pace === undefined) return sizeMax
    const nowMs = clock.monotonicMs()
    let free = pace.count - startTimes.length
    for (
      let index = oldest;
      free < sizeMax && free < pace.count;
      index = (index + 1) % pace.count
    ) {
      if (nowMs < (startTimes[index] ?? 0) + pace.everyMs) break
      free += 1
    }
    if (free === 0) {
      timer ??= timers.schedule((startTimes[oldest] ?? 0) + pace.everyMs - nowMs, () => {
        timer = undefined
        dispatch()
      })
    }
    return free
  }

  function recordStarts(count: number): void {
    if (pace === undefined) return
    const nowMs = clock.monotonicMs()
    for (let left = count; left > 0; left--) {
      if (startTimes.length < pace.count) startTimes.push(nowMs)
      else {
        startTimes[oldest] = nowMs
        oldest = (oldest + 1) % pace.count
      }
    }
  }

  function dispatch(): void {
    while (waiting.length > 0 && calls < callsMax && pauses === 0) {
      const size = Math.min(sizeMax, allowedStarts())
      if (size === 0) return
      const batch = waiting.splice(0, size)
      frontCount = Math.max(0, frontCount - batch.length)
      recordStarts(batch.length)
      calls += 1
      begin(batch)
    }
  }

  /** Deferred, so that the deliveries of one response form one batch. */
  function dispatchSoon(): void {
    if (isDeferred) return
    isDeferred = true
    timers.defer(() => {
      isDeferred = false
      dispatch()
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
      if (isPaused) for (const delivery of removeAll()) release(delivery)
      watchPause()
    }
    pauseCheck = timers.schedule(pauseCheckMs, () => void check(), { background: true })
  }

  function removeAll(): readonly Delivery[] {
    const removed = waiting
    waiting = []
    frontCount = 0
    return removed
  }

  return {
    push(delivery) {
      waiting.push(delivery)
      dispatchSoon()
    },
    freeCalls: () => callsMax - calls,
    pushFront(delivery, countMax) {
      if (frontCount >= countMax) return false
      waiting.splice(frontCount++, 0, delivery)
      dispatchSoon()
      return true
    },
    pauseUntil(resumed) {
      pauses += 1
      void Promise.resolve(resumed).then(() => {
        pauses -= 1
        dispatch()
      })
    },
    onCallEnded() {
      calls -= 1
      dispatch()
    },
    remove(receipt) {
      const index = waiting.findIndex((delivery) => delivery.receipt === receipt)
      if (index >= 0 && index < frontCount) frontCount -= 1
      return index < 0 ? undefined : waiting.splice(index, 1)[0]
    },
    close() {
      timer?.cancel()
      pauseCheck?.cancel()
      return removeAll()
    },
  }
}
