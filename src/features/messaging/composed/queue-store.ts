/**
 * Wraps any broker's queue store to add what it lacks. Deduplication, coalescing and cancellation use records, and a delay
 * beyond the broker's limit is split into several.
 *
 * A message with `once` costs three small writes, and others cost nothing. Only messages with `once` can be cancelled, while
 * their record is kept. `stats` counts a cancelled message until the broker delivers it.
 */
import { outcomeOf } from '../../../core/errors/errors.ts'
import type {
  Inflow,
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueStore,
  Support,
} from '../../../core/ports/queue-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { DedupRecords } from './dedup-records.ts'
import { DeliveryFilter } from './delivery-filter.ts'
import { createInspection } from './inspection.ts'
import { copyHeader, dueHeader } from './internal-headers.ts'
import { trackQueueAges } from './queue-ages.ts'

/** 100 years. */
const delayMaxMs = 3_155_760_000_000
const retainMsDefault = 600_000
/** How long an undelivered message coalesces later ones with its id. */
const coalesceMs = 604_800_000

const composable = ['onceRemembered', 'onceWhileWaiting', 'cancel'] as const

/** Lists the capabilities that the broker lacks and that records can provide. */
export const missingCapabilities = (
  capabilities: QueueCapabilities,
): readonly (typeof composable)[number][] =>
  composable.filter((name) => capabilities[name] === 'refused')

export function composedQueues(
  inner: QueueStore,
  records: RecordStore,
  runtime: Runtime,
): QueueStore {
  const { clock, random } = runtime
  const dedup = new DedupRecords(records, runtime)
  const missing = new Set<string>(missingCapabilities(inner.capabilities))
  const support = (name: (typeof composable)[number]): Support =>
    missing.has(name) ? 'composed' : inner.capabilities[name]
  const hasDelay = inner.capabilities.delay !== 'refused'
  const { age: _, ...others } = inner.capabilities
  const capabilities: QueueCapabilities = {
    ...others,
    delayMaxMs: hasDelay ? delayMaxMs : 0,
    onceRemembered: support('onceRemembered'),
    onceWhileWaiting: support('onceWhileWaiting'),
    cancel: support('cancel'),
  }
  const inspection =
    inner.capabilities.deadLetters === 'refused' ? undefined : createInspection(inner, runtime)
  const retentions = new Map<string, number>()
  const ages =
    inner.capabilities.age === 'seen' ? trackQueueAges(inner, records, runtime) : undefined

  /** Publishes with at most the broker's longest delay. A header has the due time, from which the receiver computes the rest. */
  function publishWithLongDelay(queue: string, message: QueueMessage): Promise<Published> {
    const { delayMs = 0, headers } = message
    const partMs = inner.capabilities.delayMaxMs
    // The broker refuses a delay that cannot be split.
    const needsParts = hasDelay && delayMs > partMs && delayMs <= delayMaxMs
    // The consumers of an existing queue may be other programs, which would take the first part for the whole.
    if (!needsParts || inner.isExisting?.(queue)) return inner.publish(queue, message)
    const due = { [dueHeader]: String(clock.wallMs() + delayMs) }
    return inner.publish(queue, { ...message, headers: { ...headers, ...due }, delayMs: partMs })
  }

  /**
   * Claims the id in a record, publishes, and records the result. `copy` is a random name for this attempt, by which
   * the receiver tells the message that owns the record from a duplicate (`delivery-filter.ts`).
   */
  async function publishOnce(
    queue: string,
    { once = 'remembered', digest, ...message }: QueueMessage,
  ): Promise<Published> {
    const key = dedupKey(queue, message.id)
    const retainMs = retentions.get(queue) ?? retainMsDefault
    const keptMs = (message.delayMs ?? 0) + (once === 'remembered' ? retainMs : coalesceMs)
    if (keptMs === 0) return publishWithLongDelay(queue, message)
    const copy = random.id('queue-copy').slice(0, 12)
    const claim = await dedup.claim(key, copy, { once, digest, expiresInMs: keptMs })
    if (claim !== 'claimed') return claim
    const headers = { ...message.headers, [copyHeader]: copy }
    try {
      const published = await publishWithLongDelay(queue, { ...message, headers })
      const marking =
        published === 'stored' ? dedup.markStored(key, copy) : dedup.markNotStored(key, copy)
      await marking.catch(() => {}) // best effort: if it fails, the next sender of this id waits
      return published
    } catch (error) {
      const isUnknown = outcomeOf(error) === 'unknown'
      const marking = isUnknown ? dedup.markUnknown(key, copy) : dedup.markNotStored(key, copy)
      await marking.catch(() => {})
      throw error
    }
  }

  return {
    capabilities,
    async declare(queue, requested) {
      const settings = await inner.declare(queue, requested)
      retentions.set(queue, settings.retainMs)
      return settings
    },
    publish(queue, message) {
      const { once } = message
      // The sender to an existing queue may have no permission to ask about it.
      if (!inner.isExisting?.(queue)) ages?.onSend(queue)
      const isComposed =
        (once === 'remembered' && missing.has('onceRemembered')) ||
        (once === 'while-waiting' && missing.has('onceWhileWaiting'))
      return isComposed ? publishOnce(queue, message) : publishWithLongDelay(queue, message)
    },
    receive(queue, options, receiver) {
      let messageSource: Inflow | undefined
      const filter = new DeliveryFilter({
        runtime,
        dedup,
        receiver,
        outage: options.outage,
        keyOf: (id) => dedupKey(queue, id),
        publish: (message) => publishWithLongDelay(queue, message),
        settle: async (receipt, settlement) =>
          (await messageSource?.settle(receipt, settlement)) ?? 'lost',
        retryMaxMs: inner.capabilities.delayMaxMs,
      })
      messageSource = inner.receive(queue, options, {
        lost: (receipt) => filter.lost(receipt),
        delivered(delivery) {
          ages?.onDelivery(queue, delivery.publishedAtMs)
          filter.delivered(delivery)
        },
      })
      return withFilter(messageSource, filter)
    },
    isExisting: (queue) => inner.isExisting?.(queue) ?? false,
    stats: (queue) => (ages ?? inner).stats(queue),
    cancel: (queue, id) =>
      missing.has('cancel') ? dedup.cancel(dedupKey(queue, id)) : inner.cancel(queue, id),
    cancelledAgoMs: async (queue, id) =>
      missing.has('cancel')
        ? dedup.cancelledAgoMs(dedupKey(queue, id))
        : inner.cancelledAgoMs?.(queue, id),
    ...(inspection === undefined ? {} : { inspection }),
  }
}

const withFilter = (inner: Inflow, filter: DeliveryFilter): Inflow => ({
  settle: (receipt, settlement) => filter.settle(receipt, settlement),
  stop() {
    filter.stop()
    return inner.stop()
  },
})

/** The length prefix makes the key unambiguous. */
const dedupKey = (queue: string, id: string): string => `${queue.length}:${queue}:${id}`
