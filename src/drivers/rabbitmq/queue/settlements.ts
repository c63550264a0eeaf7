/**
 * Settlement of deliveries. A retry or a dead letter is first stored as a copy, and then the original is acknowledged: a
 * crash between the two duplicates, and never drops. Requeueing is the last resort, because it counts against a delivery
 * limit. While a copy cannot be stored, the consumer holds the original, and retries it from memory when it is due.
 */
import { isHoldfastError, outcomeOf } from '../../../core/errors/errors.ts'
import type { Settlement } from '../../../core/ports/queue-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { ReceivedMessage } from '../wire/message.ts'
import type { AckKind, Subscription } from '../wire/subscription.ts'
import type { Move, OpenedQueue } from './opened-queue.ts'
import type { StoredMessage } from './publish-to-route.ts'

export interface PendingDelivery {
  readonly received: ReceivedMessage
  readonly from: Subscription
  /** Grows with each retry from memory. */
  attempt: number
  isLost: boolean
}

export interface SettlementOptions {
  readonly runtime: Runtime
  readonly queue: OpenedQueue
  readonly outage: Outage
  /** The consumer stops, or the store was closed. */
  readonly over: AbortSignal
  readonly stopped: Promise<undefined>
  readonly closed: AbortSignal
  /** It stays unacknowledged for a while, and should take no capacity. */
  hold(entry: PendingDelivery): void
  redeliver(entry: PendingDelivery): void
  /** The consumer has nothing more to do with it. */
  finish(entry: PendingDelivery): void
}

type Result = 'settled' | 'lost'
type RetryOrDead = Move['how']

export const backoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const
/** Each refusal closes a channel, and is an error in the server's log. */
const refusedMs = 10_000

/** @returns A function that settles a delivery and never rejects. */
export function createSettler(
  options: SettlementOptions,
): (entry: PendingDelivery, how: Settlement) => Promise<Result> {
  const { runtime, queue, outage, over, closed } = options
  const { clock, timers, random } = runtime
  const { retries = 'copy', deadLetters = 'copy' } = queue.existing ?? {}
  const refusedUntilMs = { dead: 0, now: 0, later: 0 }

  async function sendAck(entry: PendingDelivery, how: AckKind): Promise<Result> {
    const isConfirmed = await entry.from.settle(entry.received.raw, how)
    options.finish(entry)
    return isConfirmed ? 'settled' : 'lost'
  }

  function redeliver(entry: PendingDelivery, counts = true): Result {
    if (counts) entry.attempt += 1
    options.redeliver(entry)
    return 'settled'
  }

  /** @returns `undefined` if the copy is not known to be stored. */
  async function copy(
    entry: PendingDelivery,
    how: RetryOrDead,
  ): Promise<StoredMessage | undefined> {
    const kind = how.outcome === 'dead' ? 'dead' : how.delayMs === 0 ? 'now' : 'later'
    if (kind !== 'dead' && retries === 'hold') return undefined
    if (clock.monotonicMs() < refusedUntilMs[kind]) return undefined
    return new Promise((resolve) => {
      const blocked = (): void => {
        options.hold(entry)
        void options.stopped.then(resolve)
      }
      const move = { received: entry.received, attempts: entry.attempt, how, blocked }
      outage.track(queue.move(move)).then(resolve, (error: unknown) => {
        // `track` has reported it.
        const isRefused = outcomeOf(error) === 'invalid' && !isMessageError(error)
        if (isRefused) refusedUntilMs[kind] = clock.monotonicMs() + refusedMs
        resolve(undefined)
      })
    })
  }

  async function move(entry: PendingDelivery, first: RetryOrDead): Promise<Result> {
    const dueMs = clock.monotonicMs() + (first.outcome === 'retry' ? first.delayMs : 0)
    const leftMs = (): number => Math.max(0, Math.ceil(dueMs - clock.monotonicMs()))
    let how = first
    for (let failures = 1; !entry.from.isClosed() && !closed.aborted; failures++) {
      if (failures > 1 && how.outcome === 'retry') {
        if (leftMs() === 0 && !over.aborted) return redeliver(entry, how.counts)
        how = { ...how, delayMs: leftMs() }
      }
      const stored = await copy(entry, how)
      if (stored !== undefined) return acknowledge(entry, stored)
      if (over.aborted) return settleAtShutdown(entry, how)
      options.hold(entry)
      const pauseMs = Math.min(
        leftMs() || backoff.capMs,
        backoffMs(backoff, random, 'move', failures),
      )
      await sleep(timers, pauseMs, { signal: over }).catch(() => {}) // the consumer has stopped
    }
    options.finish(entry)
    return 'lost'
  }

  function acknowledge(
    entry: PendingDelivery,
    { lasting }: StoredMessage,
  ): Promise<Result> | Result {
    if (lasting === undefined) return sendAck(entry, 'ack')
    void lasting.then(
      () => sendAck(entry, 'ack'),
      () => sendAck(entry, 'requeue'),
    )
    return 'settled'
  }

  /** A copy without its delay still keeps the id and the attempts, and does not count as a delivery. */
  async function settleAtShutdown(entry: PendingDelivery, how: RetryOrDead): Promise<Result> {
    const isDelayed = how.outcome === 'retry' && how.delayMs > 0
    const stored = isDelayed ? await copy(entry, { ...how, delayMs: 0 }) : undefined
    if (stored !== undefined) return acknowledge(entry, stored)
    const result = await sendAck(entry, 'requeue')
    return how.outcome === 'dead' ? 'lost' : result
  }

  return async (entry, how) => {
    if (how.outcome === 'done') return sendAck(entry, 'ack')
    if (how.outcome === 'dead')
      return deadLetters === 'reject' ? sendAck(entry, 'reject') : move(entry, how)
    const isImmediate = how.delayMs === 0 && how.counts !== false
    return isImmediate && !over.aborted && !entry.from.isClosed()
      ? redeliver(entry)
      : move(entry, how)
  }
}

const isMessageError = (error: unknown): boolean =>
  isHoldfastError(error) && error.code === 'invalid-argument'
