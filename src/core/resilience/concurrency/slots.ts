/**
 * The slots of a bulkhead or an adaptive limit. Calls wait in FIFO order, and one that could not finish by its deadline is
 * refused: it would take a slot only to time out in it.
 */
import { CancelledError, DeadlineExceededError, LimitExceededError } from '../../errors/errors.ts'
import { FairQueue, type ShedReason } from '../../primitives/calls/fair-queue.ts'
import type { Ticket } from '../../primitives/calls/lane.ts'
import type { Timer } from '../../runtime/clock.ts'
import type { CallOutcome } from '../admission.ts'
import { type AttemptScope, isAborted } from '../attempt-scope.ts'
import type { RuleContext } from '../executor.ts'

const waitersMax = 10_000

interface Waiter {
  admit(slot: Slot): void
  shed(reason: ShedReason): void
  /** Sets the timer that ends the wait, again if `waitMs` has changed. */
  scheduleEnd(): void
}

/** `undefined` if it was taken while no call could wait. */
export type Slot = Ticket<Waiter | undefined> | undefined

const noDeadline = {}

export class Slots {
  readonly #runtime: RuleContext['runtime']
  readonly #onRejected: RuleContext['onRejected']
  readonly #queue: FairQueue<Waiter | undefined>
  readonly #waiters = new Set<Waiter>()
  #limit: number
  #waitMs: number
  #successes = 0
  /** The slots that bypass the queue, whose timing of each call is wasted if `waitMs` is 0. */
  #unqueued = 0

  constructor(context: RuleContext, rule: string, limit: number, waitMs: number) {
    const { runtime, observer } = context
    this.#runtime = runtime
    this.#onRejected = context.onRejected
    this.#limit = limit
    this.#waitMs = waitMs
    // A rule has no end at which it could remove a gauge.
    const withoutGauge = { event: observer.event, count: observer.count, snapshot: () => () => {} }
    this.#queue = new FairQueue(
      { runtime, observer: withoutGauge },
      {
        name: rule,
        concurrency: limit,
        waitingMax: waitersMax,
        isOrdered: true,
        start: (slot) => slot.item?.admit(slot),
        shed: ({ item }, reason) => item?.shed(reason),
      },
    )
  }

  /** The number of slots in use. */
  get taken(): number {
    return this.#queue.running + this.#unqueued
  }

  /** @throws {LimitExceededError} no slot was free for `waitMs`. */
  acquire(attempt: AttemptScope): Slot | Promise<Slot> {
    if (this.taken < this.#limit && this.#queue.waiting === 0) {
      if (this.#waitMs > 0) return this.#queue.offer(undefined, noDeadline)
      this.#addUnqueued(1)
      return undefined
    }
    if (this.#waitMs === 0) throw this.#counted(limitError(this.#limit, 0))
    if (isAborted(attempt)) throw cancelledError(attempt.signal)
    return this.#wait(attempt)
  }

  release(slot: Slot, outcome: CallOutcome): void {
    if (outcome === 'succeeded') this.#successes += 1
    if (slot === undefined) this.#addUnqueued(-1)
    else this.#queue.leave(slot, outcome === 'ignored' ? 'untimed' : 'answered')
  }

  /** Lowering it does not affect calls in flight. */
  setLimit(limit: number): void {
    this.#limit = limit
    this.#queue.setConcurrency(limit - this.#unqueued)
  }

  /** It applies to the calls that are waiting, too. */
  setWaitMs(waitMs: number): void {
    if (waitMs === this.#waitMs) return
    this.#waitMs = waitMs
    for (const waiter of this.#waiters) waiter.scheduleEnd()
  }

  #counted(rejection: Error): Error {
    this.#onRejected?.()
    return rejection
  }

  #addUnqueued(count: number): void {
    this.#unqueued += count
    this.setLimit(this.#limit)
  }

  #wait(attempt: AttemptScope): Promise<Slot> {
    const { signal, remainingMs } = attempt
    const successesBefore = this.#successes
    const leftMs = remainingMs() ?? Number.POSITIVE_INFINITY
    const { clock, timers } = this.#runtime
    const sinceMs = clock.monotonicMs()
    return new Promise((resolve, reject) => {
      let timer: Timer | undefined
      const cleanUp = (): void => {
        timer?.cancel()
        signal.removeEventListener('abort', onAbort)
        this.#waiters.delete(waiter)
      }
      const giveUp = (error: Error): void => {
        cleanUp()
        this.#queue.leave(slot)
        reject(error)
      }
      const onAbort = (): void => giveUp(cancelledError(signal))
      const waiter: Waiter = {
        admit: (granted) => {
          cleanUp()
          const waitedMs = clock.monotonicMs() - sinceMs
          // Behind a service that hangs, every call waits that long. Those calls must still count, or no circuit would open.
          const isServiceAnswering = this.#successes > successesBefore
          attempt.addQueueTime(waitedMs, waitedMs > leftMs / 2 && isServiceAnswering)
          resolve(granted)
        },
        shed: (reason) => {
          cleanUp()
          if (reason === 'late') attempt.shed()
          reject(this.#counted(shedError(reason)))
        },
        scheduleEnd: () => {
          const waitMs = Math.min(this.#waitMs, leftMs)
          timer?.cancel()
          timer = timers.schedule(Math.max(0, sinceMs + waitMs - clock.monotonicMs()), () =>
            giveUp(
              this.#counted(leftMs > waitMs ? limitError(this.#limit, waitMs) : deadlineError()),
            ),
          )
        },
      }
      waiter.scheduleEnd()
      signal.addEventListener('abort', onAbort, { once: true })
      this.#waiters.add(waiter)
      const slot = this.#queue.offer(waiter, { deadlineMs: sinceMs + leftMs })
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

function shedError(reason: ShedReason): Error {
  if (reason === 'late') {
    const message = 'no slot would be free in time to finish by the deadline; the call was not made'
    return new DeadlineExceededError('not-applied', message)
  }
  return new LimitExceededError(
    `${waitersMax} calls are already waiting for a slot; this one was not made`,
  )
}

function deadlineError(): DeadlineExceededError {
  return new DeadlineExceededError('not-applied', 'the deadline passed before a slot was free')
}

function cancelledError(signal: AbortSignal): CancelledError {
  return new CancelledError('aborted before a slot was free', { cause: signal.reason })
}
