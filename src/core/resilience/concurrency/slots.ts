/**
 * An in-process semaphore with a FIFO wait queue, for bulkheads and adaptive limits.
 */
import { CancelledError, DeadlineExceededError, LimitExceededError } from '../../errors/errors.ts'
import type { Timer } from '../../runtime/clock.ts'
import type { CallOutcome } from '../admission.ts'
import { type AttemptScope, isAborted } from '../attempt-scope.ts'
import type { RuleContext } from '../executor.ts'

const waitersMax = 10_000

interface Waiter {
  /** Called after a slot has been taken for this waiter. */
  admit(): void
  /** Sets the timer that ends the wait, again if `waitMs` has changed. */
  scheduleEnd(waitedMs: number): void
  readonly sinceMs: number
}

export class Slots {
  /** The number of slots in use. */
  taken = 0
  /** Lowering it does not affect calls in flight. */
  limit: number
  readonly #runtime: RuleContext['runtime']
  #waitMs: number
  #successes = 0
  readonly #waiters = new Set<Waiter>()

  constructor(runtime: RuleContext['runtime'], limit: number, waitMs: number) {
    this.#runtime = runtime
    this.limit = limit
    this.#waitMs = waitMs
  }

  /** @throws {LimitExceededError} no slot was free for `waitMs`. */
  acquire(attempt: AttemptScope): undefined | Promise<undefined> {
    if (this.taken < this.limit && this.#waiters.size === 0) {
      this.taken += 1
      return undefined
    }
    if (this.#waitMs === 0) throw limitError(this.limit, 0)
    if (this.#waiters.size >= waitersMax) {
      throw new LimitExceededError(
        `${waitersMax} calls are already waiting for a slot; this one was not made`,
      )
    }
    if (isAborted(attempt)) throw cancelledError(attempt.signal)
    return this.#wait(attempt)
  }

  release(outcome: CallOutcome): void {
    if (outcome === 'succeeded') this.#successes += 1
    this.taken -= 1
    this.admit()
  }

  /** Gives free slots to waiters. Also call it after raising the limit. */
  admit(): void {
    for (const waiter of this.#waiters) {
      if (this.taken >= this.limit) return
      this.#waiters.delete(waiter)
      this.taken += 1
      waiter.admit()
    }
  }

  /** It applies to the calls that are waiting, too. */
  setWaitMs(waitMs: number): void {
    if (waitMs === this.#waitMs) return
    this.#waitMs = waitMs
    const nowMs = this.#runtime.clock.monotonicMs()
    for (const waiter of this.#waiters) waiter.scheduleEnd(nowMs - waiter.sinceMs)
  }

  #wait(attempt: AttemptScope): Promise<undefined> {
    const { signal, remainingMs } = attempt
    const successesBefore = this.#successes
    const leftMs = remainingMs() ?? Number.POSITIVE_INFINITY
    const { clock, timers } = this.#runtime
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined
      const cleanUp = (): void => {
        timer?.cancel()
        signal.removeEventListener('abort', onAbort)
        this.#waiters.delete(waiter)
      }
      const onAbort = (): void => {
        cleanUp()
        reject(cancelledError(signal))
      }
      const waiter: Waiter = {
        admit: () => {
          cleanUp()
          const waitedMs = clock.monotonicMs() - waiter.sinceMs
          // Behind a service that hangs, every call waits that long. Those calls must still count, or no circuit would open.
          const isServiceAnswering = this.#successes > successesBefore
          attempt.addQueueTime(waitedMs, waitedMs > leftMs / 2 && isServiceAnswering)
          resolve(undefined)
        },
        scheduleEnd: (waitedMs) => {
          const waitMs = Math.min(this.#waitMs, leftMs)
          timer?.cancel()
          timer = timers.schedule(Math.max(0, waitMs - waitedMs), () => {
            cleanUp()
            reject(leftMs > waitMs ? limitError(this.limit, waitMs) : deadlineError())
          })
        },
        sinceMs: clock.monotonicMs(),
      }
      waiter.scheduleEnd(0)
      signal.addEventListener('abort', onAbort, { once: true })
      this.#waiters.add(waiter)
    })
  }
}

function limitError(limit: number, waitMs: number): LimitExceededError {
  const waited = waitMs === 0 ? '' : ` for ${waitMs} ms`
  return new LimitExceededError(
    `${limit} calls were in flight${waited}, as many as are allowed; this one was not made`,
    { details: { limit } },
  )
}

function deadlineError(): DeadlineExceededError {
  return new DeadlineExceededError('not-applied', 'the deadline passed before a slot was free')
}

function cancelledError(signal: AbortSignal): CancelledError {
  return new CancelledError('aborted before a slot was free', { cause: signal.reason })
}
