/**
 * Queues in NATS JetStream: a work-queue stream with one durable pull consumer. Delayed messages wait in a second stream,
 * from which the consumers move them when they are due; dead letters lie in a third. Each move is a copy and then an
 * acknowledgement, so a crash can double a message and cannot lose it.
 */
import { CapabilityMissingError, ClosedError, LimitExceededError } from '../../errors.ts'
import type { DriverContext } from '../../ports/driver.ts'
import type { Published, QueueCapabilities, QueueMessage } from '../../ports/queue-store.ts'
import type { ClosableQueueStore } from '../shared/inflow/inflows.ts'
import {
  requireMessage,
  requireQueue,
  requireReceive,
  requireSettings,
  requireSettlement,
  requireSupport,
} from '../shared/queue-arguments.ts'
import type { NatsClient } from './client.ts'
import type { Destinations } from './existing/destination.ts'
import { existingSettings, existingStats } from './existing/queue.ts'
import { deadLetterInspection } from './queue/dead-letters.ts'
import { type QueueStreams, queueStreams } from './queue/queue-streams.ts'
import { type Receiving, receiving } from './queue/receiving.ts'
import { durability, type NatsStreams } from './streams.ts'

const capabilities: QueueCapabilities = {
  delay: 'composed',
  delayMaxMs: 3_155_760_000_000,
  delayRounding: 0,
  urgent: 'refused',
  // JetStream can deduplicate ids but cannot look messages up by id, so `cancel` needs a marker in the records anyway.
  onceRemembered: 'refused',
  onceWhileWaiting: 'refused',
  cancel: 'refused',
  orderByKey: 'refused',
  deadLetters: 'composed',
  lengthMax: 'composed',
  ttlMinMs: 500,
  lease: 'timed',
  receipts: 'timed',
  durability,
}

export function natsQueues(
  client: NatsClient,
  streams: NatsStreams,
  context: DriverContext,
  { existing, isPlain }: { readonly existing: Destinations; readonly isPlain: boolean },
): ClosableQueueStore {
  const { runtime } = context
  const queues = new Map<string, QueueStreams>()
  const consumers = new Set<Receiving>()
  const full = new Set<string>()
  const sending = (queue: string) => client.outages(`sending to queue "${queue}" in NATS`)
  let isClosed = false

  function opened(queue: string): QueueStreams {
    requireQueue(queue)
    if (isClosed) throw new ClosedError('the queues were closed')
    const own =
      queues.get(queue) ?? queueStreams(streams, runtime, queue, isPlain || existing.has(queue))
    queues.set(queue, own)
    return own
  }

  async function publish(queue: string, message: QueueMessage): Promise<Published> {
    const own = opened(queue)
    requireMessage(message, capabilities)
    const { delayMs = 0 } = message
    const theirs = existing.get(queue)
    if (theirs !== undefined) {
      // Only Holdfast's consumers move delayed messages, and this stream may have none.
      if (delayMs > 0) {
        throw new CapabilityMissingError(
          `queue "${queue}" is an existing stream of NATS, which does not offer delayMs`,
        )
      }
      theirs.check(message)
      return (await theirs.send(message)).duplicate ? 'duplicate' : 'stored'
    }
    if (!(await own.admit())) return 'full'
    const envelope = { message, publishedAtMs: runtime.clock.wallMs(), attempts: 0 }
    await (delayMs > 0
      ? own.put(own.delayed, { ...envelope, delayMs })
      : own.put(own.ready, envelope))
    return 'stored'
  }

  return {
    capabilities,
    inspection: deadLetterInspection(streams, opened),
    isExisting: (queue) => existing.has(queue),
    async declare(queue, wanted) {
      requireSettings(wanted)
      const own = opened(queue)
      const theirs = existing.get(queue)
      return theirs === undefined ? own.declare(wanted) : existingSettings(theirs, wanted)
    },
    async publish(queue, message) {
      try {
        const published = await publish(queue, message)
        if (full.size > 0 && full.delete(queue)) sending(queue).recovered()
        return published
      } catch (error) {
        if (!(error instanceof LimitExceededError)) throw error
        // A sender that waits for capacity needs `full`, so a warning names the stream's limit.
        full.add(queue)
        sending(queue).failed(error)
        return 'full'
      }
    },
    receive(queue, options, receiver) {
      const own = opened(queue)
      requireReceive(options, capabilities)
      const theirs = existing.get(queue)
      const consumer = receiving({ client, streams, context, own, theirs, options, receiver })
      consumers.add(consumer)
      return {
        async settle(receipt, how) {
          requireSettlement(how, capabilities)
          return consumer.settle(receipt, how)
        },
        stop: () => consumer.stop().then(() => void consumers.delete(consumer)),
      }
    },
    async stats(queue) {
      const own = opened(queue)
      const theirs = existing.get(queue)
      return theirs === undefined ? own.stats() : existingStats(streams, runtime, theirs, own)
    },
    async cancel(queue) {
      requireQueue(queue)
      requireSupport('cancel()', capabilities.cancel)
      return false
    },
    async close() {
      isClosed = true
      await Promise.all([...consumers].map((consumer) => consumer.close()))
    },
  }
}
