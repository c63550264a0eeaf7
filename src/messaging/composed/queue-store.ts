/**
 * Wraps any broker's queue store to add what it lacks. Deduplication, coalescing and cancellation use records, and a delay
 * beyond the broker's limit is split into several.
 *
 * A message with `once` costs three small writes, and others cost nothing. Only messages with `once` can be cancelled, while
 * their record is kept. `stats` counts a cancelled message until the broker delivers it.
 */
import { outcomeOf } from '../../errors.ts'
import type {
  Inflow,
  Published,
  QueueCapabilities,
  QueueMessage,
  QueueStore,
  Support,
} from '../../ports/queue-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Runtime } from '../../runtime/index.ts'
import { type Arrival, arrivals } from './arrivals.ts'
import { idNotes } from './id-notes.ts'
import { inspectionOf } from './inspection.ts'
import { dueHeader, noteHeader } from './own-headers.ts'
import { queueAges } from './queue-ages.ts'

/** 100 years. */
const delayMaxMs = 3_155_760_000_000
const retainMsDefault = 600_000
/** How long an undelivered message coalesces later ones with its id. */
const coalesceMs = 604_800_000

const added = ['onceRemembered', 'onceWhileWaiting', 'cancel'] as const

/** Lists the capabilities that the broker lacks and that records can provide. */
export const composedOver = (capabilities: QueueCapabilities): readonly (typeof added)[number][] =>
  added.filter((name) => capabilities[name] === 'refused')

export function composedQueues(
  inner: QueueStore,
  records: RecordStore,
  runtime: Runtime,
): QueueStore {
  const { clock, random } = runtime
  const notes = idNotes(records, runtime)
  const lacks = new Set<string>(composedOver(inner.capabilities))
  const support = (name: (typeof added)[number]): Support =>
    lacks.has(name) ? 'composed' : inner.capabilities[name]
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
    inner.capabilities.deadLetters === 'refused' ? undefined : inspectionOf(inner, runtime)
  const retained = new Map<string, number>()
  const ages = inner.capabilities.age === 'seen' ? queueAges(inner, records, runtime) : undefined

  /** Publishes with at most the broker's longest delay. A header has the due time, from which the receiver computes the rest. */
  function publishPart(queue: string, message: QueueMessage): Promise<Published> {
    const { delayMs = 0, headers } = message
    const partMs = inner.capabilities.delayMaxMs
    // The consumers of an existing queue may be other programs, which would take the first part for the whole.
    if (!hasDelay || !(delayMs > partMs) || delayMs > delayMaxMs || inner.isExisting?.(queue)) {
      return inner.publish(queue, message)
    }
    const due = { [dueHeader]: String(clock.wallMs() + delayMs) }
    return inner.publish(queue, { ...message, headers: { ...headers, ...due }, delayMs: partMs })
  }

  async function publishOnce(
    queue: string,
    { once = 'remembered', ...message }: QueueMessage,
  ): Promise<Published> {
    const key = noteKey(queue, message.id)
    const retainMs = retained.get(queue) ?? retainMsDefault
    const keptMs = (message.delayMs ?? 0) + (once === 'remembered' ? retainMs : coalesceMs)
    if (keptMs === 0) return publishPart(queue, message)
    const copy = random.id('queue-copy').slice(0, 12)
    if (!(await notes.claim(key, copy, once, keptMs))) return 'duplicate'
    const headers = { ...message.headers, [noteHeader]: copy }
    try {
      const published = await publishPart(queue, { ...message, headers })
      const told = published === 'stored' ? notes.stored(key, copy) : notes.notStored(key, copy)
      await told.catch(() => {}) // best effort: if it fails, the next sender of this id waits
      return published
    } catch (error) {
      const isUnknown = outcomeOf(error) === 'unknown'
      const told = isUnknown ? notes.unknown(key, copy) : notes.notStored(key, copy)
      await told.catch(() => {})
      throw error
    }
  }

  return {
    capabilities,
    async declare(queue, wanted) {
      const settings = await inner.declare(queue, wanted)
      retained.set(queue, settings.retainMs)
      return settings
    },
    publish(queue, message) {
      const { once } = message
      // The sender to an existing queue may have no permission to ask about it.
      if (!inner.isExisting?.(queue)) ages?.sent(queue)
      const isOurs =
        (once === 'remembered' && lacks.has('onceRemembered')) ||
        (once === 'while-waiting' && lacks.has('onceWhileWaiting'))
      return isOurs ? publishOnce(queue, message) : publishPart(queue, message)
    },
    receive(queue, options, receiver) {
      let inflow: Inflow | undefined
      const arriving = arrivals({
        runtime,
        notes,
        receiver,
        outage: options.outage,
        keyOf: (id) => noteKey(queue, id),
        publish: (message) => publishPart(queue, message),
        settle: async (receipt, how) => (await inflow?.settle(receipt, how)) ?? 'lost',
        retryMaxMs: inner.capabilities.delayMaxMs,
      })
      inflow = inner.receive(queue, options, {
        lost: arriving.receiver.lost,
        delivered(delivery) {
          ages?.delivered(queue, delivery.publishedAtMs)
          arriving.receiver.delivered(delivery)
        },
      })
      return inflowOf(inflow, arriving)
    },
    isExisting: (queue) => inner.isExisting?.(queue) ?? false,
    stats: (queue) => (ages ?? inner).stats(queue),
    cancel: (queue, id) =>
      lacks.has('cancel') ? notes.cancel(noteKey(queue, id)) : inner.cancel(queue, id),
    cancelledAgoMs: async (queue, id) =>
      lacks.has('cancel')
        ? notes.cancelledAgoMs(noteKey(queue, id))
        : inner.cancelledAgoMs?.(queue, id),
    ...(inspection === undefined ? {} : { inspection }),
  }
}

const inflowOf = (inner: Inflow, { settle, stop }: Arrival): Inflow => ({
  settle,
  stop() {
    stop()
    return inner.stop()
  },
})

/** The length prefix makes the key unambiguous. */
const noteKey = (queue: string, id: string): string => `${queue.length}:${queue}:${id}`
