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

export class DeliveryBuffer {
  readonly #options: DeliveryBufferOptions
  readonly #window: SlidingWindow | undefined
  #waiting: Delivery[] = []
  /** How many at the front of `waiting` came by `pushFront`. */
  #frontCount = 0
  #runningCalls = 0
  /** The calls of `pauseUntil` that have not resolved. They are unrelated to an operator's pause of the queue. */
  #pauseCount = 0
  /** A dispatch is scheduled for the end of this tick. */
  #isDeferred = false
  /** Runs while the rate limit allows no start. */
  #timer: Timer | undefined
  #pauseCheck: Timer | undefined

  constructor(options: DeliveryBufferOptions) {
    this.#options = options
    const { pace } = options
    this.#window = pace && new SlidingWindow(pace.count, pace.everyMs)
  }

  push(delivery: Delivery): void {
    this.#waiting.push(delivery)
    this.#dispatchSoon()
  }

  /** How many calls could begin without waiting for another to end. */
  freeCalls(): number {
    return this.#options.callsMax - this.#runningCalls
  }

  /**
   * Adds a delivery ahead of the ordinary ones.
   * @returns `false` if `countMax` such deliveries are already buffered.
   */
  pushFront(delivery: Delivery, countMax: number): boolean {
    if (this.#frontCount >= countMax) return false
    this.#waiting.splice(this.#frontCount, 0, delivery)
    this.#frontCount += 1
    this.#dispatchSoon()
    return true
  }

  /** Begins no call until this has resolved. */
  pauseUntil(resumed: Promise<void> | undefined): void {
    this.#pauseCount += 1
    void Promise.resolve(resumed).then(() => {
      this.#pauseCount -= 1
      this.#dispatch()
    })
  }

  /** Frees the slot of a call that has ended or timed out. */
  onCallEnded(): void {
    this.#runningCalls -= 1
    this.#dispatch()
  }

  /** @returns the delivery, if it was still waiting. */
  remove(receipt: string): Delivery | undefined {
    const index = this.#waiting.findIndex((delivery) => delivery.receipt === receipt)
    if (index === -1) return undefined
    if (index < this.#frontCount) this.#frontCount -= 1
    return this.#waiting.splice(index, 1)[0]
  }

  /**
   * Stops dispatching.
   * @returns the buffered deliveries.
   */
  close(): readonly Delivery[] {
    this.#timer?.cancel()
    this.#pauseCheck?.cancel()
    return this.#removeAll()
  }

  /** Returns how many messages may start now. If none, it sets a timer to try again. */
  #allowedStarts(): number {
    const { sizeMax } = this.#options
    const { clock, timers } = this.#options.runtime
    if (this.#window === undefined) return sizeMax
    const nowMs = clock.monotonicMs()
    const free = this.#window.freeStarts(nowMs, sizeMax)
    if (free > 0) return free
    this.#timer ??= timers.schedule(this.#window.nextStartMs() - nowMs, () => {
      this.#timer = undefined
      this.#dispatch()
    })
    return 0
  }

  #dispatch(): void {
    const { callsMax, begin } = this.#options
    while (this.#waiting.length > 0 && this.#runningCalls < callsMax && this.#pauseCount === 0) {
      const size = this.#allowedStarts()
      if (size === 0) return
      const batch = this.#waiting.splice(0, size)
      this.#frontCount = Math.max(0, this.#frontCount - batch.length)
      this.#window?.recordStarts(this.#options.runtime.clock.monotonicMs(), batch.length)
      this.#runningCalls += 1
      begin(batch)
    }
  }

  /** Deferred, so that the deliveries of one response form one batch. */
  #dispatchSoon(): void {
    if (this.#isDeferred) return
    this.#isDeferred = true
    this.#options.runtime.timers.defer(() => {
      this.#isDeferred = false
      this.#dispatch()
      this.#watchPause()
    })
  }

  /** A pause stops only the engine's deliveries, so buffered messages must be released. */
  #watchPause(): void {
    const { isQueuePaused, release } = this.#options
    if (isQueuePaused === undefined || this.#pauseCheck !== undefined || this.#waiting.length === 0)
      return
    const check = async (): Promise<void> => {
      // The consumer's own requests report an engine that fails.
      const isPaused = this.#waiting.length > 0 && (await isQueuePaused().catch(() => false))
      this.#pauseCheck = undefined
      if (isPaused) for (const delivery of this.#removeAll()) release(delivery)
      this.#watchPause()
    }
    this.#pauseCheck = this.#options.runtime.timers.schedule(pauseCheckMs, () => void check(), {
      background: true,
    })
  }

  #removeAll(): readonly Delivery[] {
    const removed = this.#waiting
    this.#waiting = []
    this.#frontCount = 0
    return removed
  }
}

/** Allows at most `count` starts in any span of `everyMs`. */
class SlidingWindow {
  readonly #count: number
  readonly #everyMs: number
  /** A ring buffer with the times of the last `count` starts. */
  readonly #startTimes: number[] = []
  #oldest = 0

  constructor(count: number, everyMs: number) {
    this.#count = count
    this.#everyMs = everyMs
  }

  /** How many of `wanted` may start now. */
  freeStarts(nowMs: number, wanted: number): number {
    const unused = this.#count - this.#startTimes.length
    const limit = Math.min(wanted, this.#count)
    let expired = 0
    while (unused + expired < limit && this.#expiryMsOf(expired) <= nowMs) expired += 1
    return Math.min(limit, unused + expired)
  }

  /** When a full window allows the next start. */
  nextStartMs(): number {
    return this.#expiryMsOf(0)
  }

  recordStarts(nowMs: number, starts: number): void {
    for (let left = starts; left > 0; left--) {
      if (this.#startTimes.length < this.#count) this.#startTimes.push(nowMs)
      else {
        this.#startTimes[this.#oldest] = nowMs
        this.#oldest = (this.#oldest + 1) % this.#count
      }
    }
  }

  /** @param age 0 for the oldest start. */
  #expiryMsOf(age: number): number {
    return (this.#startTimes[(this.#oldest + age) % this.#count] ?? 0) + this.#everyMs
  }
}
