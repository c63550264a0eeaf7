/**
 * A consumer of one queue in SQLite. Each exchange is one batch that settles deliveries, renews the consumer and claims the
 * next messages. While it has free capacity, it is also registered as waiting, so that a publisher in this process claims
 * messages for it in the publishing transaction.
 *
 * A receipt is `consumer:number:delivery`. If the queue has declared the consumer dead, it continues under a new id, so that
 * settlements under the old id have no effect.
 *
 * An exchange and a publisher's claim never overlap: each exchange first withdraws the registration, and waits for a
 * claim that is in flight. What that claim has `#prefetched` is returned with the exchange's own messages, or in place
 * of a batch if nothing else needs doing.
 */

import type { Delivery } from '../../../core/ports/queue-store.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import type { Notifier } from '../../../core/runtime/notifier.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { RandomSource } from '../../../core/runtime/random.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../core/runtime/sql.ts'
import { largeMessages } from '../../shared/pull-consumer/large-messages.ts'
import type {
  ExchangeRequest,
  ExchangeResponse,
  PullSource,
} from '../../shared/pull-consumer/pull-consumer.ts'
import { advanceCounter, type ClockReading } from '../due-clock.ts'
import { claimStatements, parseClaimed, parseNextSweepMs } from './claim.ts'
import { buildExchangeBatch, heartbeatStatement, unregisterStatement } from './exchange.ts'
import type { WaitingConsumer } from './publisher.ts'
import { requeueStatements } from './settle.ts'
import type { TickScheduler } from './tick-scheduler.ts'

export interface SqliteConsumerOptions {
  readonly file: SqlFile
  readonly runtime: Runtime
  readonly ttlMs: number
  readonly tick: TickScheduler
  readonly topic: string
  readonly waiting: Set<WaitingConsumer>
  readClock(): ClockReading
  queueId(): Promise<number>
}

/**
 * Messages that a publisher claimed for us are delivered without an exchange if they are younger than this fraction of
 * `ttlMs`.
 */
const freshTtlFraction = 0.04

const parseReceipt = (receipt: string): number =>
  Number(receipt.slice(receipt.indexOf(':') + 1, receipt.lastIndexOf(':')))

const mayBeTruncated = ({ length }: readonly Delivery[], take: number): boolean =>
  length === largeMessages.countMax && length < take

export class SqliteConsumer implements PullSource {
  readonly #options: SqliteConsumerOptions
  readonly #clock: Clock
  readonly #random: RandomSource
  readonly #woken: Notifier
  /** The numbers of the messages that were delivered, and are not settled. */
  readonly #held = new Set<number>()
  #consumerId: number
  /** Whether the file has this consumer's row. */
  #isRegistered = false
  #deliveryCount = 0
  /** Set when a result was lost, so that the consumer may own messages that it has not received. */
  #mustReconcile = false
  /** From this time on, the next exchange must also look for due messages and expired consumers. */
  #sweepAtMs = 0
  #waiter: WaitingConsumer | undefined
  /** Resolves when the publisher that is claiming for us has its result. */
  #pendingClaim: Promise<void> | undefined
  /** Claimed for us by a publisher, and not yet delivered. */
  #prefetched: readonly Delivery[] = []
  #prefetchedAtMs = 0
  #stopListening: (() => void) | undefined

  constructor(options: SqliteConsumerOptions) {
    this.#options = options
    const { runtime } = options
    this.#clock = runtime.clock
    this.#random = runtime.random
    this.#woken = notifier(runtime.timers)
    this.#consumerId = this.#newId()
  }

  abandon(): void {
    this.#consumerId = this.#newId()
    this.#isRegistered = false
    this.#mustReconcile = false
    this.#prefetched = []
    this.#held.clear()
  }

  async exchange(request: ExchangeRequest): Promise<ExchangeResponse> {
    const { queueId, file, topic, ttlMs, tick } = this.#options
    const queue = await queueId()
    this.#stopListening ??= file.listen(topic, this.#woken.notify)
    await this.#stopWaiting()
    this.#woken.clear()
    const preclaimed = this.#prefetched
    this.#prefetched = []
    const nowMs = this.#clock.monotonicMs()
    const isFresh =
      nowMs - this.#prefetchedAtMs < ttlMs * freshTtlFraction && nowMs < this.#sweepAtMs
    const hasEnough = preclaimed.length > 0 && !mayBeTruncated(preclaimed, request.take)
    if (isFresh && hasEnough && request.settlements.length === 0) {
      this.#startWaiting(request.take - preclaimed.length, queue)
      return { isAlive: true, deliveries: preclaimed }
    }
    try {
      return await new Promise<ExchangeResponse>((resolve, reject) => {
        tick.exchange(() => void this.#send(queue, request, preclaimed).then(resolve, reject))
      })
    } catch (error) {
      this.#prefetched = preclaimed
      this.#mustReconcile = true
      throw error
    }
  }

  waitForWork(timeoutMs: number, signal: AbortSignal): Promise<void> {
    return this.#woken.wait({ timeoutMs, signal, background: true })
  }

  async leave(): Promise<void> {
    const { readClock, file, topic } = this.#options
    await this.#stopWaiting()
    this.#stopListening?.()
    if (!this.#isRegistered) return
    const statements = [
      advanceCounter(readClock()),
      ...requeueStatements(this.#consumerId, []),
      unregisterStatement(this.#consumerId),
    ]
    await file.run({ statements, durability: 'relaxed', hints: [topic] })
  }

  // 52 random bits are unique without coordination, and exact as a number.
  #newId(): number {
    return Number.parseInt(this.#random.id('queue-consumer').slice(0, 13), 16)
  }

  #toDeliveries(result: SqlResult | undefined): readonly Delivery[] {
    return parseClaimed(result).map(({ number, delivery: { message, attempt, publishedAtMs } }) => {
      this.#held.add(number)
      this.#deliveryCount += 1
      return {
        message,
        attempt,
        publishedAtMs,
        receipt: `${this.#consumerId}:${number}:${this.#deliveryCount}`,
      }
    })
  }

  /** Lets the next publisher claim up to `capacity` messages for this consumer. */
  #startWaiting(capacity: number, queue: number): void {
    const { ttlMs, waiting } = this.#options
    if (capacity <= 0) return
    const id = this.#consumerId
    let resolveClaim = (): void => {}
    this.#waiter = {
      capacity,
      statements: (now) => {
        this.#pendingClaim = new Promise((resolve) => {
          resolveClaim = resolve
        })
        const heartbeat = heartbeatStatement({
          consumer: id,
          queue,
          now,
          ttlMs,
          held: this.#held.size,
          take: capacity,
        })
        return [heartbeat, ...claimStatements(queue, capacity, id)]
      },
      onClaimed: (now, results) => {
        this.#pendingClaim = undefined
        if (results === undefined) this.#mustReconcile = true
        else if (id === this.#consumerId) {
          this.#prefetched = this.#toDeliveries(results[1])
          this.#prefetchedAtMs = now.monotonicMs
        }
        resolveClaim()
        this.#woken.notify()
      },
    }
    waiting.add(this.#waiter)
  }

  async #stopWaiting(): Promise<void> {
    const { waiting } = this.#options
    if (this.#waiter !== undefined) waiting.delete(this.#waiter)
    if (this.#pendingClaim !== undefined) await this.#pendingClaim
  }

  async #send(
    queue: number,
    { settlements, take }: ExchangeRequest,
    preclaimed: readonly Delivery[],
  ): Promise<ExchangeResponse> {
    const { readClock, ttlMs, file, topic } = this.#options
    const now = readClock()
    const capacity = Math.max(0, take - preclaimed.length)
    const { wakes, resultIndex, ...batch } = buildExchangeBatch({
      consumer: this.#consumerId,
      queue,
      now,
      ttlMs,
      settlements,
      parseReceipt,
      take: capacity,
      held: this.#held.size - settlements.length,
      registers: !this.#isRegistered,
      sweeps: now.monotonicMs >= this.#sweepAtMs,
      received: this.#mustReconcile ? this.#held : undefined,
    })
    const { results } = await file.run({ ...batch, hints: wakes ? [topic] : [] })
    if (results[resultIndex.heartbeat]?.changes !== 1) {
      this.abandon()
      return { isAlive: false, deliveries: [] }
    }
    this.#isRegistered = true
    this.#mustReconcile = false
    for (const { delivery } of settlements) this.#held.delete(parseReceipt(delivery.receipt))
    const fetched = take > preclaimed.length ? this.#toDeliveries(results[resultIndex.claim]) : []
    const sweepInMs = parseNextSweepMs(results.at(-1))
    this.#sweepAtMs = now.monotonicMs + sweepInMs
    const pollInMs = mayBeTruncated(fetched, capacity) ? 0 : sweepInMs
    this.#startWaiting(capacity - fetched.length, queue)
    return {
      isAlive: true,
      deliveries: [...preclaimed, ...fetched],
      ...(pollInMs < Number.POSITIVE_INFINITY ? { pollInMs } : {}),
    }
  }
}
