/** A `FairQueue` for callers that await their slot. It adds their timers, signals and errors. */
import { CancelledError, DeadlineExceededError, LimitExceededError } from '../../errors/errors.ts'
import { onAbort } from '../../runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import {
  type CallEnd,
  FairQueue,
  type QueueContext,
  type QueueLimits,
  type ShedReason,
} from './fair-queue.ts'
import type { CallRequest, Ticket } from './lane.ts'

export interface SlotRequest extends CallRequest {
  /** Ends the wait. It does not free a slot that has been granted. */
  readonly signal?: AbortSignal | undefined
}

interface Waiter {
  onDecided: ((reason?: ShedReason) => void) | undefined
  reason: ShedReason | undefined
}

export type Slot = Ticket<Waiter>

type SlotsContext = QueueContext & { readonly runtime: Pick<Runtime, 'clock' | 'timers'> }

export class CallSlots {
  readonly queue: FairQueue<Waiter>
  readonly #runtime: SlotsContext['runtime']
  readonly #name: string

  constructor(context: SlotsContext, limits: QueueLimits) {
    this.#runtime = context.runtime
    this.#name = limits.name
    this.queue = new FairQueue(context, {
      ...limits,
      start: ({ item }) => item.onDecided?.(),
      shed({ item }, reason) {
        item.reason = reason
        item.onDecided?.(reason)
      },
    })
  }

  /**
   * Takes a slot, without a promise if one is free. Give it back with `release`.
   * @throws {LimitExceededError | DeadlineExceededError | CancelledError} all `not-applied`.
   */
  acquire(request: SlotRequest): Slot | Promise<Slot> {
    if (request.signal?.aborted) throw cancelledError(request.signal)
    const slot = this.queue.offer({ onDecided: undefined, reason: undefined }, request)
    if (slot.item.reason !== undefined) throw this.#shedError(slot, slot.item.reason)
    return slot.state === 'running' ? slot : this.#wait(slot, request.signal)
  }

  release(slot: Slot, end?: CallEnd): void {
    this.queue.leave(slot, end)
  }

  /** Runs `work` in a slot. @throws as `acquire`. */
  async run<Result>(request: SlotRequest, work: () => Promise<Result>): Promise<Result> {
    const acquired = this.acquire(request)
    const slot = acquired instanceof Promise ? await acquired : acquired
    try {
      return await work()
    } finally {
      this.release(slot)
    }
  }

  #wait(slot: Slot, signal: AbortSignal | undefined): Promise<Slot> {
    const { clock, timers } = this.#runtime
    return new Promise((resolve, reject) => {
      const cleanUp = (): void => {
        timer?.cancel()
        stopListening?.()
      }
      const giveUp = (error: Error): void => {
        cleanUp()
        this.queue.leave(slot)
        reject(error)
      }
      const leftMs = Math.max(0, slot.deadlineMs - clock.monotonicMs())
      const timer = Number.isFinite(leftMs)
        ? timers.schedule(leftMs, () => giveUp(deadlineError()))
        : undefined
      const stopListening = signal && onAbort(signal, () => giveUp(cancelledError(signal)))
      slot.item.onDecided = (reason) => {
        cleanUp()
        if (reason === undefined) resolve(slot)
        else reject(this.#shedError(slot, reason))
      }
    })
  }

  #shedError(slot: Slot, reason: ShedReason): LimitExceededError {
    const why = reason === 'full' ? 'too many calls wait' : 'this call could not finish in time'
    return new LimitExceededError(`${this.#name} is overloaded: ${why}`, {
      details: { retryAfterMs: this.queue.retryAfterMs(slot) },
    })
  }
}

function deadlineError(): DeadlineExceededError {
  return new DeadlineExceededError('not-applied', 'the deadline passed before a slot was free')
}

function cancelledError(signal: AbortSignal | undefined): CancelledError {
  return new CancelledError('aborted before a slot was free', { cause: signal?.reason })
}
