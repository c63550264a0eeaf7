/**
 * Estimates the age of the oldest message on brokers that do not report it. All processes share a lower bound in a record: the
 * last time that one saw the queue empty, or the publish time of the newest delivered message.
 */
import type { QueueStats, QueueStore } from '../../../core/ports/queue-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export interface QueueAges {
  /** Checks whether the queue is empty, before a message is sent. */
  onSend(queue: string): void
  onDelivery(queue: string, publishedAtMs: number): void
  stats(queue: string): Promise<QueueStats>
}

interface Age {
  /** Wall time. */
  sinceMs: number
  sharedMs: number
  checkedMs: number
}

const space = 'queue-ages'
/** The minimum interval between checks, and between writes, for each queue. */
const stepMs = 1_000

export function trackQueueAges(
  inner: QueueStore,
  records: RecordStore,
  runtime: Runtime,
): QueueAges {
  const { clock } = runtime
  const ages = new Map<string, Age>()

  function getAge(queue: string): Age {
    const age = ages.get(queue) ?? { sinceMs: 0, sharedMs: 0, checkedMs: 0 }
    ages.set(queue, age)
    return age
  }

  /**
   * Stores the local bound if it is newer.
   * @returns the shared bound.
   */
  async function share(queue: string): Promise<number> {
    const age = getAge(queue)
    const record = await records.get(space, queue)
    const storedMs = Number(record?.value ?? 0)
    age.sharedMs = storedMs
    if (age.sinceMs < storedMs + stepMs) return storedMs
    const value = String(age.sinceMs)
    // A conflict is harmless, because the other writer has stored about the same time.
    await records.put({ space, key: queue, expected: record?.version ?? 'absent', value })
    age.sharedMs = age.sinceMs
    return age.sinceMs
  }

  function shareSoon(queue: string): void {
    const age = getAge(queue)
    if (age.sinceMs < age.sharedMs + stepMs) return
    age.sharedMs = age.sinceMs
    share(queue).catch(() => {}) // a later call tries again
  }

  async function readStats(queue: string): Promise<QueueStats> {
    const age = getAge(queue)
    const requestedAtMs = clock.wallMs()
    const stats = await inner.stats(queue)
    if (stats.ready === 0) age.sinceMs = Math.max(age.sinceMs, requestedAtMs)
    return stats
  }

  return {
    onSend(queue) {
      const age = getAge(queue)
      const nowMs = clock.monotonicMs()
      if (age.checkedMs === 0 || nowMs - age.checkedMs >= stepMs) {
        age.checkedMs = nowMs
        readStats(queue).then(
          () => shareSoon(queue),
          () => {}, // a later call tries again
        )
      }
    },
    onDelivery(queue, publishedAtMs) {
      const age = getAge(queue)
      age.sinceMs = Math.max(age.sinceMs, Math.min(publishedAtMs, clock.wallMs()))
      shareSoon(queue)
    },
    async stats(queue) {
      const stats = await readStats(queue)
      const sinceMs = await share(queue)
      if (stats.ready === 0 || sinceMs === 0) return stats
      return { ...stats, oldestMs: Math.max(0, clock.wallMs() - sinceMs) }
    },
  }
}
