/**
 * Caches the records that a fetch returned beyond the requested page. Kafka sends whole batches of up to thousands of records,
 * which each page would otherwise download again.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import type { OffsetEntry } from '../../shared/logs/offset-log.ts'
import type { EntryRange } from '../record-codec.ts'

export interface ReadAhead {
  /** The next page, if an earlier one ended at this offset and the rest was kept. */
  take(topic: string, partition: number, offset: number, limit: number): EntryRange | undefined
  /** @returns the first page of what was fetched. */
  keep(topic: string, partition: number, fetched: EntryRange, limit: number): EntryRange
  clear(): void
}

interface CachedRange extends EntryRange {
  /** The size of the whole fetch. */
  readonly size: number
  readonly untilMs: number
}

/** The cache size in characters, for all topics. Eviction is LRU, and always keeps the newest entry. */
const sizeMax = 32 * 1024 * 1024
/** Counted from the last page. A slower reader fetches again, which is cheap at that rate. */
const cacheTtlMs = 10_000
const entryOverhead = 200

const sizeOf = ({ entry }: OffsetEntry): number =>
  Object.values(entry.headers ?? {}).reduce(
    (sum, text) => sum + text.length,
    entryOverhead + entry.body.length + (entry.key?.length ?? 0),
  )

export function readAhead(clock: Pick<Clock, 'monotonicMs'>): ReadAhead {
  const cache = new Map<string, CachedRange>()
  let total = 0

  function remove(key: string): CachedRange | undefined {
    const cached = cache.get(key)
    cache.delete(key)
    total -= cached?.size ?? 0
    return cached
  }

  function trim(): void {
    const nowMs = clock.monotonicMs()
    for (const [key, { untilMs }] of cache) {
      if (nowMs < untilMs && (total <= sizeMax || cache.size === 1)) return
      remove(key)
    }
  }

  function split(
    prefix: string,
    { entries, next }: EntryRange,
    limit: number,
    knownSize?: number,
  ): EntryRange {
    const last = entries[limit - 1]
    if (last === undefined || entries.length === limit) return { entries, next }
    const page = { entries: entries.slice(0, limit), next: last.offset + 1 }
    // A single entry is a probe, as for `stats`: no next page follows.
    if (limit === 1) return page
    const key = prefix + page.next
    const size = knownSize ?? entries.reduce((sum, entry) => sum + sizeOf(entry), 0)
    remove(key)
    cache.set(key, {
      entries: entries.slice(limit),
      next,
      size,
      untilMs: clock.monotonicMs() + cacheTtlMs,
    })
    total += size
    trim()
    return page
  }

  return {
    take(topic, partition, offset, limit) {
      trim()
      const prefix = `${topic}/${partition}/`
      const cached = remove(prefix + offset)
      return cached && split(prefix, cached, limit, cached.size)
    },
    keep: (topic, partition, fetched, limit) => split(`${topic}/${partition}/`, fetched, limit),
    clear() {
      cache.clear()
      total = 0
    },
  }
}
