/**
 * The outbox of an aggregation. A snapshot stores outputs before they are sent, with the end positions of their logs. The next
 * process reads from those positions and sends only what is missing. This avoids duplicates even after consumers have
 * forgotten the ids.
 */
import { LeaseLostError, UnavailableError } from '../../errors.ts'
import type { LogEntry, LogStore, Position, StoredEntry } from '../../ports/log-store.ts'

export type Output = readonly [log: string, entry: LogEntry]
export type LogEnd = readonly [log: string, partition: number, position: Position]

export const pageMax = 1_000

/** All that a partition has after a position, page by page. */
export async function* readPagesAfter(
  store: LogStore,
  [log, partition, position]: LogEnd,
): AsyncIterable<readonly StoredEntry[]> {
  for (let after = position; ; ) {
    const { entries, next, isHeldBack } = await store.read(log, partition, after, {
      limit: pageMax,
    })
    if (isHeldBack)
      throw new UnavailableError(`entries of "${log}" are held back, as by an open transaction`)
    if (entries.length === 0) return
    yield entries
    after = next
  }
}

/** @param partitions how many each log has. */
export function readLogEnds(
  store: LogStore,
  partitions: ReadonlyMap<string, number>,
  outputs: readonly Output[],
): Promise<LogEnd[]> {
  return Promise.all(
    [...new Set(outputs.map(([log]) => log))].flatMap((log) =>
      Array.from({ length: partitions.get(log) ?? 0 }, async (_, partition): Promise<LogEnd> => {
        const { next } = await store.read(log, partition, 'newest', { limit: 1 })
        return [log, partition, next]
      }),
    ),
  )
}

export async function findUnsent(
  store: LogStore,
  ends: readonly LogEnd[],
  outputs: readonly Output[],
): Promise<Output[]> {
  const missing = new Map(outputs.map((output) => [`${output[0]}\n${output[1].id}`, output]))
  for (const end of ends) {
    for await (const page of readPagesAfter(store, end)) {
      for (const { id } of page) missing.delete(`${end[0]}\n${id}`)
    }
  }
  return [...missing.values()]
}

export async function sendOutputs(
  store: LogStore,
  outputs: readonly Output[],
  isHeld: () => boolean,
): Promise<void> {
  for (let start = 0; start < outputs.length; start += pageMax) {
    if (!isHeld())
      throw new LeaseLostError('the lease has ended; the next holder sends the results')
    const appends = outputs
      .slice(start, start + pageMax)
      .map(([log, entry]) => store.append(log, entry))
    // No append may be in flight when the next lease holder reads the logs.
    await Promise.allSettled(appends)
    await Promise.all(appends)
  }
}
