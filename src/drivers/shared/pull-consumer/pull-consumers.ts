/**
 * The open consumers of one queue store, so that closing it ends them all.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import type {
  Inflow,
  QueueCapabilities,
  QueueStore,
  ReceiveOptions,
  Receiver,
} from '../../../core/ports/queue-store.ts'
import { sharedAbortController } from '../../../core/runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { PullConsumer, type PullSource } from './pull-consumer.ts'

export interface ClosableQueueStore extends QueueStore {
  /** Ends all consumers at once. Their in-flight messages are reported as lost and requeued. The client stays open. */
  close(): Promise<void>
}

export interface PullConsumers {
  /** @throws {ClosedError} after `close`. */
  open(source: PullSource, options: ReceiveOptions, receiver: Receiver): Inflow
  /** Resolves when all consumers have left. */
  close(): Promise<void>
}

export function openPullConsumers(options: {
  readonly runtime: Runtime
  readonly capabilities: QueueCapabilities
}): PullConsumers {
  const closed = sharedAbortController()
  const departures = new Set<Promise<void>>()
  return {
    open(source, { inFlightMax, ttlMs, outage, takeLimit }, receiver) {
      if (closed.signal.aborted) throw new ClosedError('the queues were closed')
      const consumer = new PullConsumer(source, {
        ...options,
        inFlightMax,
        ttlMs,
        outage,
        takeLimit,
        receiver,
        closed: closed.signal,
      })
      departures.add(consumer.ended)
      void consumer.ended.then(() => departures.delete(consumer.ended))
      // Wrappers of the port copy its methods.
      return {
        settle: (receipt, settlement) => consumer.settle(receipt, settlement),
        limit: (count) => consumer.limit(count),
        stop: () => consumer.stop(),
      }
    },
    async close() {
      closed.abort()
      await Promise.all(departures)
    },
  }
}
