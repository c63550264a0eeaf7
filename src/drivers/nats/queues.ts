/**
 * Queues in NATS JetStream: a work-queue stream with one durable pull consumer. Delayed messages wait in a second stream,
 * from which the consumers move them when they are due; dead letters lie in a third. Each move is a copy and then an
 * acknowledgement, so a crash can double a message and cannot lose it.
 */
import {
  CapabilityMissingError,
  ClosedError,
  LimitExceededError,
} from '../../core/errors/errors.ts'
import type { DriverContext } from '../../core/ports/driver.ts'
import type { Published, QueueCapabilities, QueueMessage } from '../../core/ports/queue-store.ts'
import type { ClosableQueueStore } from '../shared/pull-consumer/pull-consumers.ts'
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
import { QueueConsumer } from './queue/queue-consumer.ts'
import { type QueueStreams, queueStreams } from './queue/queue-streams.ts'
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
  const consumers = new Set<QueueConsumer>()
  const full = new Set<string>()
  const sending = (queue: string) => client.outages(`sending to queue "${queue}" in NATS`)
  let isClosed = false

  function getStreams(queue: string): QueueStreams {
    requireQueue(queue)
    if (isClosed) throw new ClosedError('the queues were closed')
    const managed =
      queues.get(queue) ?? queueStreams(streams, runtime, queue, isPlain || existing.has(queue))
    queues.set(queue, managed)
    return managed
  }

  async function publish(queue: string, message: QueueMessage): Promise<Published> {
    const managed = getStreams(queue)
    requireMessage(message, capabilities)
    const { delayMs = 0 } = message
    const external = existing.get(queue)
    if (external !== undefined) {
      // Only Holdfast's consumers move delayed messages, and this stream may have none.
      if (delayMs > 0) {
        throw new CapabilityMissingError(
          `queue "${queue}" is an existing stream of NATS, which does not offer delayMs`,
        )
      }
      external.check(message)
      return (await external.send(message)).duplicate ? 'duplicate' : 'stored'
    }
    if (!(await managed.admit())) return 'full'
    const envelope = { message, publishedAtMs: runtime.clock.wallMs(), attempts: 0 }
    if (delayMs > 0) await managed.put(managed.delayed, { ...envelope, delayMs })
    else await managed.put(managed.ready, envelope)
    return 'stored'
  }

  return {
    capabilities,
    inspection: deadLetterInspection(streams, getStreams),
    isExisting: (queue) => existing.has(queue),
    async declare(queue, wanted) {
      requireSettings(wanted)
      const managed = getStreams(queue)
      const external = existing.get(queue)
      return external === undefined ? managed.declare(wanted) : existingSettings(external, wanted)
    },
    async publish(queue, message) {
      try {
        const published = await publish(queue, message)
        const wasFull = full.delete(queue)
        if (wasFull) sending(queue).recovered()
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
      const managed = getStreams(queue)
      requireReceive(options, capabilities)
      const external = existing.get(queue)
      const consumer = new QueueConsumer({
        client,
        streams,
        context,
        own: managed,
        theirs: external,
        options,
        receiver,
      })
      consumers.add(consumer)
      return {
        async settle(receipt, settlement) {
          requireSettlement(settlement, capabilities)
          return consumer.settle(receipt, settlement)
        },
        stop: () => consumer.stop().then(() => void consumers.delete(consumer)),
      }
    },
    async stats(queue) {
      const managed = getStreams(queue)
      const external = existing.get(queue)
      return external === undefined
        ? managed.stats()
        : existingStats(streams, runtime, external, managed)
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
