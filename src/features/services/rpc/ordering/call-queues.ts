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
import { anySignal } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'

export interface QueuePlace {
  readonly key: string
  /** Aborts on `leave`, so that an attempt which an interceptor has abandoned cannot overtake a later call. */
  readonly signal: AbortSignal
  /**
   * Resolves when all earlier calls of the key have ended, or a signal has aborted.
   * @throws {DeadlineExceededError}
   */
  untilFirst(deadlineMs: number, signals: readonly AbortSignal[]): Promise<void>
  leave(): void
}

export interface CallQueues {
  /** @throws {LimitExceededError} */
  enter(key: string): QueuePlace
}

/** Calls behind the head, of one key and of all keys. */
const waitingOfKeyMax = 1_024
const waitingMax = 10_000
/** Without a reason, `abort` builds a stack trace. */
const isFirst = 'first in its queue'

export function callQueues({ clock, timers }: Runtime, service: string): CallQueues {
  const queues = new Map<string, Set<AbortController>>()
  let waiting = 0

  function enter(key: string): QueuePlace {
    const queue = queues.get(key) ?? new Set()
    if (queue.size > waitingOfKeyMax || (queue.size > 0 && waiting >= waitingMax)) {
      throw new LimitExceededError(
        `too many ordered calls of "${service}" are waiting; the limits are ${waitingOfKeyMax} for a key and ${waitingMax} in all`,
      )
    }
    const first = new AbortController()
    const left = new AbortController()
    if (queue.size === 0) first.abort(isFirst)
    else waiting += 1
    queues.set(key, queue.add(first))
    return {
      key,
      signal: left.signal,
      async untilFirst(deadlineMs, signals) {
        if (first.signal.aborted) return
        const signal = anySignal([first.signal, ...signals])
        const timeoutMs = Math.max(0, deadlineMs - clock.monotonicMs())
        await notifier(timers).wait({ timeoutMs, signal })
        if (signal.aborted && clock.monotonicMs() < deadlineMs) return
        throw new DeadlineExceededError(
          'not-applied',
          'the deadline passed while the call waited for earlier calls of its key',
        )
      },
      leave() {
        if (!queue.delete(first)) return
        left.abort('the call has ended')
        const [head] = queue
        if (head === undefined) queues.delete(key)
        else waiting -= 1
        head?.abort(isFirst)
      },
    }
  }

  return { enter }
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
