/**
 * Caches the records that a fetch returned beyond the requested page. Kafka sends whole batches of up to thousands of records,
 * which each page would otherwise download again.
 */
import { sizeOfMessage } from '../../../core/primitives/calls/read-ahead.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import type { OffsetEntry } from '../../shared/logs/offset-log.ts'
import type { EntryRange } from '../record-codec.ts'

export interface ReadAhead {
  /** The next page, if an earlier one ended at this offset and the rest was kept. */
  take(
    topic: string,
    partition: number,
    offset: number,
    limit: number,
    pageSize?: number,
  ): EntryRange | undefined
  /** @returns the first page of what was fetched. */
  keep(
    topic: string,
    partition: number,
    fetched: EntryRange,
    limit: number,
    pageSize?: number,
  ): EntryRange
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

const sizeOf = ({ entry }: OffsetEntry): number => sizeOfMessage(entry) + (entry.key?.length ?? 0)

/** How many entries make a page that ends at `pageSize`. */
function pageLength(entries: readonly OffsetEntry[], limit: number, pageSize: number): number {
  let size = 0
  for (const [index, entry] of entries.entries()) {
    size += sizeOf(entry)
    if (size >= pageSize || index + 1 === limit) return index + 1
  }
  return limit
}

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
    pageSize = Number.POSITIVE_INFINITY,
    knownSize?: number,
  ): EntryRange {
    const length = pageLength(entries, limit, pageSize)
    const last = entries[length - 1]
    if (last === undefined || entries.length === length) return { entries, next }
    const page = { entries: entries.slice(0, length), next: last.offset + 1 }
    // A single entry is a probe, as for `stats`: no next page follows.
    if (limit === 1) return page
    const key = prefix + page.next
    const size = knownSize ?? entries.reduce((sum, entry) => sum + sizeOf(entry), 0)
    remove(key)
    cache.set(key, {
      entries: entries.slice(length),
      next,
      size,
      untilMs: clock.monotonicMs() + cacheTtlMs,
    })
    total += size
    trim()
    return page
  }

  return {
    take(topic, partition, offset, limit, pageSize) {
      trim()
      const prefix = `${topic}/${partition}/`
      const cached = remove(prefix + offset)
      return cached && split(prefix, cached, limit, pageSize, cached.size)
    },
    keep: (topic, partition, fetched, limit, pageSize) =>
      split(`${topic}/${partition}/`, fetched, limit, pageSize),
    clear() {
      cache.clear()
      total = 0
    },
  }
}
