/**
 * The client's side of ordered calls: a FIFO queue for each key. Only the head of a queue is sent, and it stays the head
 * through all its attempts.
 */

import {
  CancelledError,
  DeadlineExceededError,
  InvalidArgumentError,
  LimitExceededError,
} from '../../../../core/errors/errors.ts'
import {
  FairQueue,
  type QueueContext,
  type QueueLimits,
} from '../../../../core/primitives/calls/fair-queue.ts'
import type { Ticket } from '../../../../core/primitives/calls/lane.ts'
import { anySignal } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'

export interface QueuePlace {
  readonly key: string
  /** Aborts on `leave`, so that an attempt which an interceptor has abandoned cannot overtake a later call. */
  readonly signal: AbortSignal
  /**
   * Resolves when all earlier calls of the key have ended, or a signal has aborted.
   * @throws {DeadlineExceededError | LimitExceededError}
   */
  untilFirst(deadlineMs: number, bytes: number, signals: readonly AbortSignal[]): Promise<void>
  leave(): void
}

export interface CallQueues {
  /** @throws {LimitExceededError} */
  enter(key: string): QueuePlace
  close(): void
}

/** The inputs that may wait in one queue. */
export const waitingBytesMax: number = 64 * 1_024 * 1_024

/** For the calls that wait for their keys, in a client and in a server. */
export const keyLimits: Omit<QueueLimits, 'name'> = {
  concurrency: Number.POSITIVE_INFINITY,
  keyConcurrency: 1,
  waitingMax: 10_000,
  waitingBytesMax,
}

interface Waiter {
  /** Aborts when the call is first, or shed. */
  readonly decided: AbortController
  error?: LimitExceededError
}

/** Without a reason, `abort` builds a stack trace. */
const waitIsOver = 'the wait is over'

export function callQueues(
  context: QueueContext & { readonly runtime: Runtime },
  service: string,
): CallQueues {
  const { clock, timers } = context.runtime
  const queue: FairQueue<Waiter> = new FairQueue(context, {
    ...keyLimits,
    name: `client/${service}`,
    isOrdered: true,
    start: ({ item }) => item.decided.abort(waitIsOver),
    shed(ticket, reason) {
      const why = reason === 'full' ? 'too many wait' : 'this one could not finish in time'
      ticket.item.error = new LimitExceededError(
        `ordered calls of "${service}" are made faster than they run: ${why}`,
        { details: { retryAfterMs: queue.retryAfterMs(ticket) } },
      )
      ticket.item.decided.abort(waitIsOver)
    },
  })

  async function untilFirst(
    ticket: Ticket<Waiter>,
    deadlineMs: number,
    signals: readonly AbortSignal[],
  ): Promise<void> {
    const { item } = ticket
    let isInTime = true
    if (!item.decided.signal.aborted) {
      const signal = anySignal([item.decided.signal, ...signals])
      const timeoutMs = Math.max(0, deadlineMs - clock.monotonicMs())
      await notifier(timers).wait({ timeoutMs, signal })
      isInTime = signal.aborted && clock.monotonicMs() < deadlineMs
    }
    if (!isInTime) {
      throw new DeadlineExceededError(
        'not-applied',
        'the deadline passed while the call waited for earlier calls of its key',
      )
    }
    if (item.error !== undefined) throw item.error
  }

  function enter(key: string): QueuePlace {
    const ticket = queue.offer({ decided: new AbortController() }, { key })
    if (ticket.item.error !== undefined) throw ticket.item.error
    const left = new AbortController()
    return {
      key,
      signal: left.signal,
      untilFirst(deadlineMs, bytes, signals) {
        queue.update(ticket, deadlineMs, bytes)
        return untilFirst(ticket, deadlineMs, signals)
      },
      leave() {
        left.abort('the call has ended')
        queue.leave(ticket)
      },
    }
  }

  return { enter, close: () => queue.close() }
}

/** The place of one call, whose interceptors may set its key or send it several times. */
export interface CallOrder {
  /** @throws {InvalidArgumentError | LimitExceededError | CancelledError} */
  placeOf(key: string | undefined): QueuePlace
  end(): void
}

export function callOrder(queues: CallQueues, subject: string): CallOrder {
  let place: QueuePlace | undefined
  let isOver = false
  return {
    placeOf(key) {
      if (key === undefined) {
        throw new InvalidArgumentError(
          `${subject} has no key; expected the option key, because the procedure is ordered`,
        )
      }
      if (isOver) throw new CancelledError(`${subject} ended before it was sent`)
      if (place?.key === key) return place
      const entered = queues.enter(key)
      place?.leave()
      place = entered
      return place
    },
    end() {
      isOver = true
      place?.leave()
    },
  }
}
