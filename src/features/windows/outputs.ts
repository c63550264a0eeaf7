/**
 * The outbox of an aggregation. A commit stores outputs before they are sent, with the end positions of their logs. The next
 * process reads from those positions and sends only what is missing. This avoids duplicates even after consumers have
 * forgotten the ids.
 */
import { UnavailableError } from '../../core/errors/errors.ts'
import type { LogEntry, LogStore, Position, StoredEntry } from '../../core/ports/log-store.ts'

export type Output = readonly [log: string, entry: LogEntry]
export type LogEnd = readonly [log: string, partition: number, position: Position]

export const pageMax = 1_000

/** All that a partition has after a position, page by page. */
export async function* readPagesAfter(
  store: LogStore,
  [log, partition, position]: LogEnd,
): AsyncIterable<readonly StoredEntry[]> {
  for (let after = position; ;) {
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

export async function readLogEnds(
  store: LogStore,
  countPartitions: (log: string) => Promise<number>,
  outputs: readonly Output[],
): Promise<LogEnd[]> {
  async function readEnd(log: string, partition: number): Promise<LogEnd> {
    const { next } = await store.read(log, partition, 'newest', { limit: 1 })
    return [log, partition, next]
  }
  const ends = [...new Set(outputs.map(([log]) => log))].map(async (log) => {
    const length = await countPartitions(log)
    return Promise.all(Array.from({ length }, (_, partition) => readEnd(log, partition)))
  })
  return (await Promise.all(ends)).flat()
}

/**
 * A broker that has lost entries may end before these positions, and would never reach them without the unsent outputs.
 * @returns `undefined` if none has moved.
 */
export async function rewindLogEnds(
  { resume }: LogStore,
  name: string,
  ends: readonly LogEnd[],
): Promise<readonly LogEnd[] | undefined> {
  if (resume === undefined) return undefined
  const resumed = await Promise.all(
    ends.map(async ([log, partition, position]): Promise<LogEnd> => {
      const { after } = await resume(log, partition, { name, after: position })
      return [log, partition, after]
    }),
  )
  return resumed.some((end, index) => end[2] !== ends[index]?.[2]) ? resumed : undefined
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

/** @returns `false` if the lease ended before all were sent. */
export async function sendOutputs(
  store: LogStore,
  outputs: readonly Output[],
  isHeld: () => boolean,
): Promise<boolean> {
  for (let start = 0; start < outputs.length; start += pageMax) {
    if (!isHeld()) return false
    const appends = outputs
      .slice(start, start + pageMax)
      .map(([log, entry]) => store.append(log, entry))
    // No append may be in flight when the next lease holder reads the logs.
    await Promise.allSettled(appends)
    await Promise.all(appends)
  }
  return true
}
