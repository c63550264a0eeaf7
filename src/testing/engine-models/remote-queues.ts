/**
 * QueueStore over a connection. Consumers poll and are woken by notifications, as on Redis and Postgres. A lost response may
 * have carried messages, so the next request releases them.
 */

import type {
  DeadLetter,
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
  QueueStats,
} from '../../core/ports/queue-store.ts'
import { createBatcher } from '../../core/primitives/calls/batcher.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { subscribeToWakes } from '../../drivers/cluster/connection/change-notifications.ts'
import type { Link } from '../../drivers/cluster/connection/client-connection.ts'
import { fromWireError, type WireError } from '../../drivers/cluster/connection/error-codec.ts'
import type {
  ExchangeResponse,
  PullSource,
} from '../../drivers/shared/pull-consumer/pull-consumer.ts'
import {
  type ClosableQueueStore,
  openPullConsumers,
} from '../../drivers/shared/pull-consumer/pull-consumers.ts'
import {
  requireId,
  requireMessage,
  requirePage,
  requireQueue,
  requireRedrive,
  requireSettings,
} from '../../drivers/shared/queue-arguments.ts'
import { type ExchangeReply, parseReceipt, type SentExchange } from './served-queues.ts'

const batchMax = 400

export function remoteQueues(
  runtime: Runtime,
  link: Link,
  capabilities: QueueCapabilities,
): ClosableQueueStore {
  const pullConsumers = openPullConsumers({ runtime, capabilities })
  const senders = new Map<string, (message: QueueMessage) => Promise<Published | WireError>>()

  function getSender(queue: string): (message: QueueMessage) => Promise<Published | WireError> {
    const cached = senders.get(queue)
    if (cached !== undefined) return cached
    const sender = createBatcher<QueueMessage, Published | WireError>({
      defer: runtime.timers.defer,
      sizeMax: batchMax,
      inFlightMax: 1, // keeps the order of the calls
      send: (messages) => link.call('queues.publish', queue, messages),
    })
    senders.set(queue, sender)
    return sender
  }

  return {
    capabilities,
    async declare(queue, options) {
      requireQueue(queue)
      requireSettings(options)
      return link.call<QueueSettings>('queues.declare', queue, options)
    },
    async publish(queue, message) {
      requireQueue(queue)
      requireMessage(message, capabilities)
      const result = await getSender(queue)(message)
      if (typeof result === 'object') throw fromWireError(result)
      return result
    },
    receive(queue, options, receiver) {
      requireQueue(queue)
      const consumer = remoteConsumer(runtime, link, queue, options.ttlMs)
      return pullConsumers.open(consumer, options, receiver)
    },
    async stats(queue) {
      requireQueue(queue)
      return link.call<QueueStats>('queues.stats', queue)
    },
    async cancel(queue, id) {
      requireQueue(queue)
      requireId(id)
      return link.call<boolean>('queues.cancel', queue, id)
    },
    inspection: {
      async deadLetters(queue, page) {
        requirePage(page)
        return link.call<readonly DeadLetter[]>('queues.deadLetters', queue, page)
      },
      async redrive(queue, ids, positions) {
        requireRedrive(ids, positions)
        return link.call<number>('queues.redrive', queue, ids, ...(positions ? [positions] : []))
      },
    },
    close: pullConsumers.close,
  }
}

/**
 * The client's side of one consumer. The server knows it by `consumerId`, from the first exchange that succeeds until its lease expires.
 * After a failed exchange the two sides may disagree on which messages it holds, so the next one lists them.
 */
function remoteConsumer(
  { random, timers, clock }: Runtime,
  link: Link,
  queue: string,
  ttlMs: number,
): PullSource {
  const wakes = notifier(timers)
  /** The numbers of the messages that were delivered and are not yet settled. */
  const held = new Set<number>()
  // 52 random bits are unique without a round trip, and fit a number exactly.
  const newId = (): number => Number.parseInt(random.id('queue-consumer').slice(0, 13), 16)
  let consumerId = newId()
  let isRegistered = false
  let needsReconcile = false
  /** Numbers the requests, so that the server can ignore one that a later one has overtaken. */
  let sequence = 0
  /** Makes the receipt of a redelivered message differ from the earlier one. */
  let deliveries = 0
  /** When the server expects a delayed message or an expired lease, which an exchange must then look for. */
  let sweepAtMs = 0
  let stopListening: (() => void) | undefined

  /** Continues as a new consumer. The server releases the messages of the old one when its lease expires. */
  function abandon(): void {
    consumerId = newId()
    isRegistered = false
    needsReconcile = false
    held.clear()
  }

  async function send(request: SentExchange): Promise<ExchangeReply> {
    try {
      return await link.call<ExchangeReply>('queues.exchange', queue, request)
    } catch (error) {
      needsReconcile = true
      throw error
    }
  }

  return {
    abandon,
    async exchange({ settlements, take }): Promise<ExchangeResponse> {
      stopListening ??= subscribeToWakes({ timers }, link, 'queues.wakes', [queue], wakes.notify)
      wakes.clear()
      const sentMs = clock.monotonicMs()
      sequence += 1
      const reply = await send({
        consumer: consumerId,
        question: sequence,
        ttlMs,
        settlements,
        take,
        held: held.size - settlements.length,
        registers: !isRegistered,
        sweeps: sentMs >= sweepAtMs,
        ...(needsReconcile ? { known: [...held] } : {}),
      })
      if (!reply.isAlive) {
        abandon()
        return { isAlive: false, deliveries: [] }
      }
      isRegistered = true
      needsReconcile = false
      for (const { delivery } of settlements) held.delete(parseReceipt(delivery.receipt))
      sweepAtMs = sentMs + (reply.lookInMs ?? Number.POSITIVE_INFINITY)
      return {
        isAlive: true,
        pollInMs: reply.lookInMs,
        deliveries: reply.claimed.map(({ number, delivery }) => {
          held.add(number)
          deliveries += 1
          return { ...delivery, receipt: `${consumerId}:${number}:${deliveries}` }
        }),
      }
    },
    waitForWork: (timeoutMs, signal) => wakes.wait({ timeoutMs, signal, background: true }),
    async leave() {
      stopListening?.()
      if (!isRegistered && !needsReconcile) return
      sequence += 1
      await link.call('queues.leave', queue, consumerId, sequence)
    },
  }
}
