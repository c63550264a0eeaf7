/**
 * Caches the records that a fetch returned beyond the requested page. Kafka sends whole batches of up to thousands of records,
 * which each page would otherwise download again.
 */
import type { Clock } from '../../../runtime/clock.ts'
import type { OffsetEntry } from '../../shared/logs/offset-log.ts'
import type { Stretch } from '../record-codec.ts'

export interface ReadAhead {
  /** The next page, if an earlier one ended at this offset and the rest was kept. */
  take(topic: string, partition: number, offset: number, limit: number): Stretch | undefined
  /** @returns the first page of what was fetched. */
  keep(topic: string, partition: number, fetched: Stretch, limit: number): Stretch
  clear(): void
}

interface Kept extends Stretch {
  /** The size of the whole fetch. */
  readonly size: number
  readonly untilMs: number
}

/** The cache size in characters, for all topics. Eviction is LRU, and always keeps the newest entry. */
const sizeMax = 32 * 1024 * 1024
/** Counted from the last page. A slower reader fetches again, which is cheap at that rate. */
const keptMs = 10_000
const entryOverhead = 200

const sizeOf = ({ entry }: OffsetEntry): number =>
  Object.values(entry.headers ?? {}).reduce(
    (sum, text) => sum + text.length,
    entryOverhead + entry.body.length + (entry.key?.length ?? 0),
  )

export function readAhead(clock: Pick<Clock, 'monotonicMs'>): ReadAhead {
  const kept = new Map<string, Kept>()
  let total = 0

  function remove(key: string): Kept | undefined {
    const found = kept.get(key)
    kept.delete(key)
    total -= found?.size ?? 0
    return found
  }

  function trim(): void {
    const nowMs = clock.monotonicMs()
    for (const [key, { untilMs }] of kept) {
      if (nowMs < untilMs && (total <= sizeMax || kept.size === 1)) return
      remove(key)
    }
  }

  function split(
    prefix: string,
    { entries, next }: Stretch,
    limit: number,
    known?: number,
  ): Stretch {
    const last = entries[limit - 1]
    if (last === undefined || entries.length === limit) return { entries, next }
    const page = { entries: entries.slice(0, limit), next: last.offset + 1 }
    // A single entry is a probe, as for `stats`: no next page follows.
    if (limit === 1) return page
    const key = prefix + page.next
    const size = known ?? entries.reduce((sum, one) => sum + sizeOf(one), 0)
    remove(key)
    kept.set(key, {
      entries: entries.slice(limit),
      next,
      size,
      untilMs: clock.monotonicMs() + keptMs,
    })
    total += size
    trim()
    return page
  }

  return {
    take(topic, partition, offset, limit) {
      trim()
      const prefix = `${topic}/${partition}/`
      const found = remove(prefix + offset)
      return found && split(prefix, found, limit, found.size)
    },
    keep: (topic, partition, fetched, limit) => split(`${topic}/${partition}/`, fetched, limit),
    clear() {
      kept.clear()
      total = 0
    },
  }
}
