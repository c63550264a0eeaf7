/**
 * A consumer of one queue in SQLite. Each exchange is one batch that settles deliveries, renews the consumer and claims the
 * next messages. While it has free capacity, it is also registered as waiting, so that a publisher in this process claims
 * messages for it in the publishing transaction.
 *
 * A receipt is `consumer:number:delivery`. If the queue has declared the consumer dead, it continues under a new id, so that
 * settlements under the old id have no effect.
 */

import type { Delivery } from '../../../core/ports/queue-store.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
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

export function sqliteConsumer(options: SqliteConsumerOptions): PullSource {
  const { file, runtime, ttlMs, tick, topic, waiting, readClock, queueId } = options
  const { clock, random, timers } = runtime
  const woken = notifier(timers)
  const held = new Set<number>()
  // 52 random bits are unique without coordination, and exact as a number.
  const newId = (): number => Number.parseInt(random.id('queue-consumer').slice(0, 13), 16)
  let consumerId = newId()
  let isRegistered = false
  let deliveryCount = 0
  /** Set when a result was lost, so that the consumer may own messages that it has not received. */
  let mustReconcile = false
  let sweepAtMs = 0
  let waiter: WaitingConsumer | undefined
  let pendingClaim: Promise<void> | undefined
  /** Claimed for us by a publisher, and not yet delivered. */
  let prefetched: readonly Delivery[] = []
  let prefetchedAtMs = 0
  let stopListening: (() => void) | undefined

  function abandon(): void {
    consumerId = newId()
    isRegistered = false
    mustReconcile = false
    prefetched = []
    held.clear()
  }

  function toDeliveries(result: SqlResult | undefined): readonly Delivery[] {
    return parseClaimed(result).map(({ number, delivery: { message, attempt, publishedAtMs } }) => {
      held.add(number)
      deliveryCount += 1
      return {
        message,
        attempt,
        publishedAtMs,
        receipt: `${consumerId}:${number}:${deliveryCount}`,
      }
    })
  }

  /** Lets the next publisher claim up to `capacity` messages for this consumer. */
  function startWaiting(capacity: number, queue: number): void {
    if (capacity <= 0) return
    const id = consumerId
    let resolveClaim = (): void => {}
    waiter = {
      capacity,
      statements(now) {
        pendingClaim = new Promise((resolve) => {
          resolveClaim = resolve
        })
        const heartbeat = heartbeatStatement({
          consumer: id,
          queue,
          now,
          ttlMs,
          held: held.size,
          take: capacity,
        })
        return [heartbeat, ...claimStatements(queue, capacity, id)]
      },
      onClaimed(now, results) {
        pendingClaim = undefined
        if (results === undefined) mustReconcile = true
        else if (id === consumerId) {
          prefetched = toDeliveries(results[1])
          prefetchedAtMs = now.monotonicMs
        }
        resolveClaim()
        woken.notify()
      },
    }
    waiting.add(waiter)
  }

  async function stopWaiting(): Promise<void> {
    if (waiter !== undefined) waiting.delete(waiter)
    if (pendingClaim !== undefined) await pendingClaim
  }

  async function send(
    queue: number,
    { settlements, take }: ExchangeRequest,
    preclaimed: readonly Delivery[],
  ): Promise<ExchangeResponse> {
    const now = readClock()
    const capacity = Math.max(0, take - preclaimed.length)
    const { wakes, resultIndex, ...batch } = buildExchangeBatch({
      consumer: consumerId,
      queue,
      now,
      ttlMs,
      settlements,
      parseReceipt,
      take: capacity,
      held: held.size - settlements.length,
      registers: !isRegistered,
      sweeps: now.monotonicMs >= sweepAtMs,
      received: mustReconcile ? held : undefined,
    })
    const { results } = await file.run({ ...batch, hints: wakes ? [topic] : [] })
    if (results[resultIndex.heartbeat]?.changes !== 1) {
      abandon()
      return { isAlive: false, deliveries: [] }
    }
    isRegistered = true
    mustReconcile = false
    for (const { delivery } of settlements) held.delete(parseReceipt(delivery.receipt))
    const fetched = take > preclaimed.length ? toDeliveries(results[resultIndex.claim]) : []
    const sweepInMs = parseNextSweepMs(results.at(-1))
    sweepAtMs = now.monotonicMs + sweepInMs
    const pollInMs = mayBeTruncated(fetched, capacity) ? 0 : sweepInMs
    startWaiting(capacity - fetched.length, queue)
    return {
      isAlive: true,
      deliveries: [...preclaimed, ...fetched],
      ...(pollInMs < Number.POSITIVE_INFINITY ? { pollInMs } : {}),
    }
  }

  return {
    abandon,
    async exchange(request) {
      const queue = await queueId()
      stopListening ??= file.listen(topic, woken.notify)
      await stopWaiting()
      woken.clear()
      const preclaimed = prefetched
      prefetched = []
      const nowMs = clock.monotonicMs()
      const isFresh = nowMs - prefetchedAtMs < ttlMs * freshTtlFraction && nowMs < sweepAtMs
      if (
        preclaimed.length > 0 &&
        request.settlements.length === 0 &&
        isFresh &&
        !mayBeTruncated(preclaimed, request.take)
      ) {
        startWaiting(request.take - preclaimed.length, queue)
        return { isAlive: true, deliveries: preclaimed }
      }
      try {
        return await new Promise<ExchangeResponse>((resolve, reject) => {
          tick.exchange(() => void send(queue, request, preclaimed).then(resolve, reject))
        })
      } catch (error) {
        prefetched = preclaimed
        mustReconcile = true
        throw error
      }
    },
    waitForWork: (timeoutMs, signal) => woken.wait({ timeoutMs, signal, background: true }),
    async leave() {
      await stopWaiting()
      stopListening?.()
      if (!isRegistered) return
      const statements = [
        advanceCounter(readClock()),
        ...requeueStatements(consumerId, []),
        unregisterStatement(consumerId),
      ]
      await file.run({ statements, durability: 'relaxed', hints: [topic] })
    },
  }
}
