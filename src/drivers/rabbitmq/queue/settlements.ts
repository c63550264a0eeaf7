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
import type { AckKind } from '../wire/subscription.ts'
import type { PendingDelivery } from './deliveries.ts'
import type { Move, OpenedQueue } from './opened-queue.ts'
import type { StoredMessage } from './publish-to-route.ts'

export interface SettlementOptions {
  readonly runtime: Runtime
  readonly queue: OpenedQueue
  readonly outage: Outage
  /** The consumer stops, or the store was closed. */
  readonly stopping: AbortSignal
  readonly stopped: Promise<undefined>
  readonly closed: AbortSignal
  /** It stays unacknowledged for a while, and should take no capacity. */
  hold(delivery: PendingDelivery): void
  redeliver(delivery: PendingDelivery): void
  /** The consumer has nothing more to do with it. */
  finish(delivery: PendingDelivery): void
}

type Result = 'settled' | 'lost'
type RetryOrDead = Move['how']

export const backoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const
/** Each refusal closes a channel, and is an error in the server's log. */
const refusedMs = 10_000

/** @returns A function that settles a delivery and never rejects. */
export function createSettler(
  options: SettlementOptions,
): (delivery: PendingDelivery, settlement: Settlement) => Promise<Result> {
  const { runtime, queue, outage, stopping, closed } = options
  const { clock, timers, random } = runtime
  const { retries = 'copy', deadLetters = 'copy' } = queue.existing ?? {}
  /** Until when no copy of each kind is tried, because the server has refused one. */
  const refusedUntilMs = { dead: 0, now: 0, later: 0 }

  async function sendAck(delivery: PendingDelivery, kind: AckKind): Promise<Result> {
    const isConfirmed = await delivery.from.settle(delivery.received.raw, kind)
    options.finish(delivery)
    return isConfirmed ? 'settled' : 'lost'
  }

  function redeliver(delivery: PendingDelivery, counts = true): Result {
    if (counts) delivery.attempt += 1
    options.redeliver(delivery)
    return 'settled'
  }

  /** @returns `undefined` if the copy is not known to be stored. */
  async function copy(
    delivery: PendingDelivery,
    settlement: RetryOrDead,
  ): Promise<StoredMessage | undefined> {
    const kind = copyKindOf(settlement)
    if (kind !== 'dead' && retries === 'hold') return undefined
    if (clock.monotonicMs() < refusedUntilMs[kind]) return undefined
    return new Promise((resolve) => {
      const blocked = (): void => {
        options.hold(delivery)
        void options.stopped.then(resolve)
      }
      const move = {
        received: delivery.received,
        attempts: delivery.attempt,
        how: settlement,
        blocked,
      }
      outage.track(queue.move(move)).then(resolve, (error: unknown) => {
        // `track` has reported it.
        const isRefused = outcomeOf(error) === 'invalid' && !isMessageError(error)
        if (isRefused) refusedUntilMs[kind] = clock.monotonicMs() + refusedMs
        resolve(undefined)
      })
    })
  }

  /**
   * Tries to store the copy until one of four things happens: it is stored, the retry falls due and runs from memory,
   * the consumer stops, or the channel closes, which requeues the original.
   */
  async function move(delivery: PendingDelivery, first: RetryOrDead): Promise<Result> {
    const dueMs = clock.monotonicMs() + (first.outcome === 'retry' ? first.delayMs : 0)
    const leftMs = (): number => Math.max(0, Math.ceil(dueMs - clock.monotonicMs()))
    let settlement = first
    for (let failures = 1; !delivery.from.isClosed() && !closed.aborted; failures++) {
      if (failures > 1 && settlement.outcome === 'retry') {
        if (leftMs() === 0 && !stopping.aborted) return redeliver(delivery, settlement.counts)
        settlement = { ...settlement, delayMs: leftMs() }
      }
      const stored = await copy(delivery, settlement)
      if (stored !== undefined) return acknowledge(delivery, stored)
      if (stopping.aborted) return settleAtShutdown(delivery, settlement)
      options.hold(delivery)
      const pauseMs = Math.min(
        leftMs() || backoff.capMs,
        backoffMs(backoff, random, 'move', failures),
      )
      await sleep(timers, pauseMs, { signal: stopping }).catch(() => {}) // the consumer has stopped
    }
    options.finish(delivery)
    return 'lost'
  }

  /** If the copy is not yet known to be durable (`lasting`), the original stays unacknowledged until it is. */
  function acknowledge(
    delivery: PendingDelivery,
    { lasting }: StoredMessage,
  ): Promise<Result> | Result {
    if (lasting === undefined) return sendAck(delivery, 'ack')
    void lasting.then(
      () => sendAck(delivery, 'ack'),
      () => sendAck(delivery, 'requeue'),
    )
    return 'settled'
  }

  /** A copy without its delay still keeps the id and the attempts, and does not count as a delivery. */
  async function settleAtShutdown(
    delivery: PendingDelivery,
    settlement: RetryOrDead,
  ): Promise<Result> {
    const isDelayed = settlement.outcome === 'retry' && settlement.delayMs > 0
    const stored = isDelayed ? await copy(delivery, { ...settlement, delayMs: 0 }) : undefined
    if (stored !== undefined) return acknowledge(delivery, stored)
    const result = await sendAck(delivery, 'requeue')
    return settlement.outcome === 'dead' ? 'lost' : result
  }

  return async (delivery, settlement) => {
    if (settlement.outcome === 'done') return sendAck(delivery, 'ack')
    if (settlement.outcome === 'dead')
      return deadLetters === 'reject' ? sendAck(delivery, 'reject') : move(delivery, settlement)
    const isImmediate = settlement.delayMs === 0 && settlement.counts !== false
    const canRedeliver = !stopping.aborted && !delivery.from.isClosed()
    return isImmediate && canRedeliver ? redeliver(delivery) : move(delivery, settlement)
  }
}

/** Each kind has its own route, which the server may refuse while it accepts the others. */
function copyKindOf(settlement: RetryOrDead): 'dead' | 'now' | 'later' {
  if (settlement.outcome === 'dead') return 'dead'
  return settlement.delayMs === 0 ? 'now' : 'later'
}

const isMessageError = (error: unknown): boolean =>
  isHoldfastError(error) && error.code === 'invalid-argument'
