/**
 * The chunk store: writes, lists and expires the chunks of one name in the search port.
 */

import { errorMessage } from '../../core/errors/describe-error.ts'
import { DeadlineExceededError, UnavailableError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { SearchConditions, SearchShard } from '../../core/ports/search/search-store.ts'
import { limitCall } from '../../core/runtime/lifecycle/calls/call-limit.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Batch } from './batch-reader.ts'
import {
  type ChunkSummary,
  dayMs,
  descending,
  hourMs,
  periodOf,
  toChunkSummary,
  toChunks,
} from './chunk.ts'

/** Chunks whose last line lies between two moments, both included. */
export interface ChunkQuery extends Pick<SearchConditions, 'equal'> {
  readonly sinceMs: number
  readonly untilMs: number
  readonly signal: AbortSignal | undefined
  /** Few chunks are expected to match, as for a trace. */
  readonly isSelective?: boolean
}

export interface ChunkStore {
  /** Safe to repeat. */
  write(batch: Batch): Promise<void>
  /** The newest first, in groups that are small enough to fetch. */
  list(query: ChunkQuery): AsyncIterable<readonly ChunkSummary[]>
  /** Bodies by id. */
  fetch(chunks: readonly ChunkSummary[], signal?: AbortSignal): Promise<Map<string, string>>
  expire(untilMs: number, signal: AbortSignal): Promise<void>
}

const pageLength = 1_000
const groupLength = 16
const readTimeoutMs = 30_000
const unranked = {
  words: [],
  ranges: [],
  facets: [],
  facetValuesMax: 1,
  ranking: { weights: [], base: 0, slope: 0 },
  limit: pageLength,
}

/** A timeout or abort ends the wait, but does not cancel the work. */
export function waitForStore<Result>(
  runtime: Runtime,
  name: string,
  { signal, timeoutMs }: { readonly signal?: AbortSignal | undefined; readonly timeoutMs: number },
  work: Promise<Result>,
  lastFailure?: () => unknown,
): Promise<Result> {
  let hasFailed = false
  work.catch(() => {
    hasFailed = true
  })
  const limit = { subject: 'the wait', signal, timeoutMs, outcome: 'not-applied' } as const
  return limitCall(runtime, limit, () => work).catch((error: unknown) => {
    if (hasFailed || !(error instanceof DeadlineExceededError)) throw error
    const message = `the store of the logs "${name}" needs more than ${timeoutMs} ms`
    const cause = lastFailure?.()
    if (cause === undefined) throw new UnavailableError(message)
    throw new UnavailableError(`${message}; last failure: ${errorMessage(cause)}`, { cause })
  })
}

export function chunkStore(node: HoldfastNode, name: string, machine: string): ChunkStore {
  const { clock } = node.runtime
  const open = openOnce(async () => {
    const store = await node.port('search')
    const copies = store.capabilities.distributes ? 2 : 1
    const layout = 'log chunks; format 1'
    return store.open({ index: `logs.${name}`, layout, shards: 1, copies, shard: 0, copy: 0 })
  })

  async function withShard<Result>(work: (shard: SearchShard) => Promise<Result>): Promise<Result> {
    const opened = open()
    try {
      return await work(await opened)
    } catch (error) {
      open.forget(opened)
      throw error
    }
  }

  const read = <Result>(
    signal: AbortSignal | undefined,
    work: (shard: SearchShard) => Promise<Result>,
  ) => waitForStore(node.runtime, name, { signal, timeoutMs: readTimeoutMs }, withShard(work))

  /**
   * An engine sorts all matches, so this queries one hour at a time. After empty results it widens the query to a day, and
   * then to all time. A selective query covers all time at once.
   */
  async function* list({ equal, sinceMs, untilMs, signal, isSelective }: ChunkQuery) {
    // A driver's lookup answers a selective query in one request, unless it finds too many.
    const candidates =
      isSelective && (await read(signal, async (shard) => shard.lookup?.(equal, groupLength)))
    if (candidates && candidates.length < groupLength) {
      const inRange = candidates
        .map(toChunkSummary)
        .filter(({ lastMs }) => lastMs >= sinceMs && lastMs <= untilMs)
      if (inRange.length > 0) yield inRange.sort((a, b) => (a.id < b.id ? -1 : 1))
      return
    }
    const spansMs = isSelective ? [] : [hourMs, hourMs, dayMs]
    let cursor = { lastMs: untilMs, id: descending(untilMs) }
    for (let misses = 0; cursor.lastMs >= sinceMs;) {
      const { lastMs, id } = cursor
      const spanMs = lastMs - sinceMs < hourMs ? hourMs : spansMs[misses]
      const period = spanMs ? [['period', periodOf(lastMs, spanMs)] as const] : []
      const query = { ...unranked, equal: [...equal, ...period], after: { id, score: 0 } }
      const { hits, shardsMissing } = await read(signal, (shard) => shard.query(query))
      if (shardsMissing) throw new UnavailableError(`a shard of the logs "${name}" did not answer`)
      const chunks = hits.map(toChunkSummary)
      const inRange = chunks.filter((chunk) => chunk.lastMs >= sinceMs)
      while (inRange.length > 0) yield inRange.splice(0, groupLength)
      const earlierMs = spanMs ? lastMs - (lastMs % spanMs) - 1 : sinceMs - 1
      // After a full page the same period goes on. Otherwise the one before it begins.
      cursor = chunks[pageLength - 1] ?? { lastMs: earlierMs, id: descending(earlierMs) }
      misses = hits.length === 0 ? misses + 1 : 0
    }
  }

  return {
    list,
    async write(batch) {
      await withShard((shard) =>
        Promise.all(toChunks(batch, machine).map((chunk) => shard.apply(chunk))),
      )
    },
    async fetch(chunks, signal) {
      if (chunks.every(({ body }) => body !== undefined))
        return new Map(chunks.map(({ id, body = '' }) => [id, body]))
      const documents = await read(signal, (shard) => shard.fetch(chunks.map(({ id }) => id)))
      return new Map(documents.map(({ id, body }) => [id, body]))
    },
    async expire(untilMs, signal) {
      for await (const chunks of list({ equal: [], sinceMs: 0, untilMs, signal })) {
        signal.throwIfAborted()
        const tombstones = chunks.map(({ id, version: stored }) => {
          const version = Math.max(stored + 1, Math.floor(clock.wallMs()) * 1_000)
          return { id, version, body: '', words: [], values: {} }
        })
        await withShard((shard) =>
          Promise.all(tombstones.map((tombstone) => shard.apply(tombstone))),
        )
      }
    },
  }
}
