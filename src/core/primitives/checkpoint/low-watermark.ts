/**
 * The low watermark of concurrent work: the position before which everything is done. Items are
 * begun in order but finish in any order. The checkpoint may only stand where everything before it is
 * done, so it follows the longest finished run from the front: one slow item holds it back, and the
 * window bounds how much work that can make us repeat after a crash.
 *
 *      done  done  busy  done  done  busy
 *      10    11    12    13    14    15         the checkpoint is at 11; finishing 12 moves it to 14
 *
 * Numbers may have gaps (a compacted log, a filter): what was never begun below the front is taken not to
 * exist. Moving the checkpoint is a durable write, so it is done once for many items: after `flushEvery` of
 * them or `flushAfterMs`, whichever is first. Both only bound how much is repeated after a crash.
 */

import {
  CancelledError,
  ClosedError,
  InvalidArgumentError,
  LeaseLostError,
  LimitExceededError,
} from '../../errors/errors.ts'
import { type Observer, silentObserver } from '../../observability/observer.ts'
import { requireInteger } from '../../options/arguments.ts'
import { checkOptionNames, optionNames } from '../../options/option-names.ts'
import type { Timer } from '../../runtime/clock.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { Checkpoint } from './checkpoint.ts'

export interface LowWatermarkOptions {
  /** Items begun and not yet passed by the front, 1 to 100_000. Default 1_000. */
  readonly windowMax?: number
  /** Move the checkpoint after this many items, 1 to 100_000. Default 100. */
  readonly flushEvery?: number
  /** Move it at the latest this long after an item was passed, 1 to 3_600_000. Default 1_000. */
  readonly flushAfterMs?: number
  /** Receives the events and metrics. */
  readonly observer?: Observer
}

export interface LowWatermark {
  /**
   * Registers the start of an item, and waits in FIFO order while the window is full. Items must be increasing and above
   * `checkpoint.value`.
   * @throws {LeaseLostError} another generation owns the checkpoint, so stop.
   * @throws {LimitExceededError} `windowMax` items are already waiting.
   * @throws {CancelledError | ClosedError | InvalidArgumentError}
   */
  begin(item: bigint, options?: { readonly signal?: AbortSignal }): Promise<void>
  /** Marks the item's effect as durable. Do not call it for an item that failed. */
  finish(item: bigint): void
  /** All items up to and including this one are finished; the checkpoint follows. */
  front(): bigint
  /** Aborts with a `LeaseLostError` when the position turns out to belong to a newer generation. */
  readonly lost: AbortSignal
  /** Moves the checkpoint to the front now. @returns `false`: a newer generation owns it. */
  flush(): Promise<boolean>
  /** Takes no more items and flushes what is finished. Safe to repeat. */
  close(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

interface Waiter {
  readonly item: bigint
  readonly enter: () => void
  readonly refuse: (reason: unknown) => void
}

const watermarkNames = optionNames<LowWatermarkOptions>({
  windowMax: true,
  flushEvery: true,
  flushAfterMs: true,
  observer: true,
})

/**
 * Advances a checkpoint for items that start in order and finish in any order. It stays before the oldest unfinished
 * item, and is written in batches. A crash repeats at most `flushEvery` plus `windowMax` items.
 */
export function lowWatermark(
  runtime: Runtime,
  checkpoint: Checkpoint,
  options: LowWatermarkOptions = {},
): LowWatermark {
  const { windowMax = 1_000, flushEvery = 100, flushAfterMs = 1_000 } = options
  const { observer = silentObserver } = options
  checkOptionNames({ observer }, 'lowWatermark()', options, watermarkNames)
  requireInteger('windowMax', windowMax, 1, 100_000)
  requireInteger('flushEvery', flushEvery, 1, 100_000)
  requireInteger('flushAfterMs', flushAfterMs, 1, 3_600_000)
  const { name, generation } = checkpoint
  const lost = new AbortController()
  const task = `storing position "${name}"`
  const flushOutage = trackOutage(
    { runtime, observer },
    { task, fields: { name }, failedEvent: 'positionFlushFailed' },
  )
  /** The items above the front, in increasing order, with whether each has finished. */
  const window = new Map<bigint, boolean>()
  const waiters = new Set<Waiter>()
  let lastBegun = checkpoint.value
  let front = checkpoint.value
  let passedSinceFlush = 0
  let timer: Timer | undefined
  let flushing: Promise<boolean> = Promise.resolve(true)
  let closed = false

  function admit(item: bigint): void {
    lastBegun = item
    window.set(item, false)
  }

  /** Admits in FIFO order. Otherwise the front could skip a smaller item that is still waiting. */
  function admitWaiters(): void {
    for (const waiter of waiters) {
      if (window.size >= windowMax) return
      waiters.delete(waiter)
      admit(waiter.item)
      waiter.enter()
    }
  }

  function rejectWaiters(reason: unknown): void {
    for (const waiter of waiters) waiter.refuse(reason)
    waiters.clear()
  }

  function begin(item: bigint, signal: AbortSignal | undefined): Promise<void> {
    const last = waiters.size === 0 ? lastBegun : (Array.from(waiters).at(-1)?.item ?? lastBegun)
    if (item <= last) {
      throw new InvalidArgumentError(`item ${item} came after ${last}; expected increasing items`)
    }
    // If the window has a free slot there are no waiters, because `advanceFront` admits them synchronously.
    if (window.size < windowMax) {
      admit(item)
      return Promise.resolve()
    }
    if (waiters.size >= windowMax) {
      throw new LimitExceededError(`${windowMax} items already wait for a slot in the window`)
    }
    return waitForSlot(waiters, item, signal)
  }

  function markLost(): void {
    if (lost.signal.aborted) return
    timer?.cancel()
    observer.event('positionLost', { name, generation: String(generation) })
    lost.abort(new LeaseLostError(`position "${name}" belongs to a newer generation`))
    rejectWaiters(lost.signal.reason)
  }

  function closedError(): ClosedError {
    return new ClosedError(`the tracker of position "${name}" is closed`)
  }

  async function moveCheckpoint(): Promise<boolean> {
    if (lost.signal.aborted) return false
    timer?.cancel()
    timer = undefined
    passedSinceFlush = 0
    const target = front
    if (checkpoint.generation === generation && (await checkpoint.advance(target))) return true
    markLost()
    return false
  }

  /** Flushes are serialized, because overlapping writes would conflict. */
  function flush(): Promise<boolean> {
    flushing = flushing.then(moveCheckpoint, moveCheckpoint)
    return flushing
  }

  function flushInBackground(): void {
    runtime.tasks.spawn('position-flush', async () => {
      // `track` reports a failure. The checkpoint lags until the next attempt, and nothing is lost.
      await flushOutage.track(flush()).catch(flushLater)
    })
  }

  function flushLater(): void {
    if (closed || lost.signal.aborted) return
    timer ??= runtime.timers.schedule(flushAfterMs, () => {
      timer = undefined
      flushInBackground()
    })
  }

  /** Advances the front past the leading finished items. */
  function advanceFront(): void {
    for (const [item, finished] of window) {
      if (!finished) break
      window.delete(item)
      front = item
      passedSinceFlush += 1
    }
    if (passedSinceFlush === 0) return
    admitWaiters()
    if (passedSinceFlush >= flushEvery) flushInBackground()
    else flushLater()
  }

  async function close(): Promise<void> {
    closed = true
    rejectWaiters(closedError())
    timer?.cancel()
    if (!lost.signal.aborted) await flush()
  }

  return {
    lost: lost.signal,
    front: () => front,
    async begin(item, { signal } = {}) {
      if (lost.signal.aborted) throw lost.signal.reason
      if (closed) throw closedError()
      await begin(item, signal)
    },
    finish(item) {
      if (window.get(item) === false) window.set(item, true)
      advanceFront()
    },
    flush,
    close,
    [Symbol.asyncDispose]: close,
  }
}

function waitForSlot(
  waiters: Set<Waiter>,
  item: bigint,
  signal: AbortSignal | undefined,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const cancel = (): void => {
      waiters.delete(waiter)
      reject(
        new CancelledError('the wait for a slot in the window was aborted', {
          cause: signal?.reason,
        }),
      )
    }
    const waiter: Waiter = {
      item,
      enter() {
        signal?.removeEventListener('abort', cancel)
        resolve()
      },
      refuse(reason) {
        signal?.removeEventListener('abort', cancel)
        reject(reason)
      },
    }
    if (signal?.aborted) return cancel()
    waiters.add(waiter)
    signal?.addEventListener('abort', cancel, { once: true })
  })
}
