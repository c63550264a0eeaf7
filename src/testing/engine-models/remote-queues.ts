/**
 * QueueStore over a connection. Consumers poll and are woken by notifications, as on Redis and Postgres. A lost response may
 * have carried messages, so the next request releases them.
 */
import { subscribeToWakes } from '../../drivers/cluster/connection/change-notifications.ts'
import type { Link } from '../../drivers/cluster/connection/client-connection.ts'
import { fromWireError, type WireError } from '../../drivers/cluster/connection/error-codec.ts'
import { createBatcher } from '../../drivers/shared/batcher.ts'
import type { ExchangeResponse, InflowSource } from '../../drivers/shared/inflow/inflow.ts'
import { type ClosableQueueStore, openInflows } from '../../drivers/shared/inflow/inflows.ts'
import {
  requireId,
  requireMessage,
  requirePage,
  requireQueue,
  requireRedrive,
  requireSettings,
} from '../../drivers/shared/queue-arguments.ts'
import type {
  DeadLetter,
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
  QueueStats,
} from '../../ports/queue-store.ts'
import { notifier } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type ExchangeReply, parseReceipt, type SentExchange } from './served-queues.ts'

const batchMax = 400

export function remoteQueues(
  runtime: Runtime,
  link: Link,
  capabilities: QueueCapabilities,
): ClosableQueueStore {
  const inflows = openInflows({ runtime, capabilities })
  const senders = new Map<string, (message: QueueMessage) => Promise<Published | WireError>>()

  function senderOf(queue: string): (message: QueueMessage) => Promise<Published | WireError> {
    const known = senders.get(queue)
    if (known !== undefined) return known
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
    async declare(queue, wanted) {
      requireQueue(queue)
      requireSettings(wanted)
      return link.call<QueueSettings>('queues.declare', queue, wanted)
    },
    async publish(queue, message) {
      requireQueue(queue)
      requireMessage(message, capabilities)
      const answer = await senderOf(queue)(message)
      if (typeof answer === 'object') throw fromWireError(answer)
      return answer
    },
    receive(queue, wanted, receiver) {
      requireQueue(queue)
      const consumer = remoteConsumer(runtime, link, queue, wanted.ttlMs)
      return inflows.open(consumer, wanted, receiver)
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
      async redrive(queue, ids) {
        requireRedrive(ids)
        return link.call<number>('queues.redrive', queue, ids)
      },
    },
    close: inflows.close,
  }
}

function remoteConsumer(
  { random, timers, clock }: Runtime,
  link: Link,
  queue: string,
  ttlMs: number,
): InflowSource {
  const woken = notifier(timers)
  const held = new Set<number>()
  // 52 random bits are unique without a round trip, and fit a number exactly.
  const newId = (): number => Number.parseInt(random.id('queue-consumer').slice(0, 13), 16)
  let me = newId()
  let isRegistered = false
  let compares = false
  let questions = 0
  let deliveries = 0
  let sweepAtMs = 0
  let stopListening: (() => void) | undefined

  function abandon(): void {
    me = newId()
    isRegistered = false
    compares = false
    held.clear()
  }

  async function ask(asked: SentExchange): Promise<ExchangeReply> {
    try {
      return await link.call<ExchangeReply>('queues.exchange', queue, asked)
    } catch (error) {
      compares = true
      throw error
    }
  }

  return {
    abandon,
    async exchange({ settlements, take }): Promise<ExchangeResponse> {
      stopListening ??= subscribeToWakes({ timers }, link, 'queues.wakes', [queue], woken.notify)
      woken.clear()
      const askedMs = clock.monotonicMs()
      questions += 1
      const reply = await ask({
        ...{ consumer: me, question: questions, ttlMs, settlements, take },
        held: held.size - settlements.length,
        registers: !isRegistered,
        sweeps: askedMs >= sweepAtMs,
        ...(compares ? { known: [...held] } : {}),
      })
      if (!reply.isAlive) {
        abandon()
        return { isAlive: false, deliveries: [] }
      }
      isRegistered = true
      compares = false
      for (const { delivery } of settlements) held.delete(parseReceipt(delivery.receipt))
      sweepAtMs = askedMs + (reply.lookInMs ?? Number.POSITIVE_INFINITY)
      return {
        isAlive: true,
        pollInMs: reply.lookInMs,
        deliveries: reply.claimed.map(({ number, delivery }) => {
          held.add(number)
          deliveries += 1
          return { ...delivery, receipt: `${me}:${number}:${deliveries}` }
        }),
      }
    },
    waitForWork: (timeoutMs, signal) => woken.wait({ timeoutMs, signal, background: true }),
    async leave() {
      stopListening?.()
      if (!isRegistered && !compares) return
      questions += 1
      await link.call('queues.leave', queue, me, questions)
    },
  }
}
