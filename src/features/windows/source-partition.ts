/**
 * The reader of one partition of an aggregation's source. It drops an entry whose id is among the last 10,000, as when an
 * outbox has sent it twice. A commit has no ids, only the position from which the next process reads them again.
 *
 * On a broker that can lose entries and reuse their positions, the cursor also has a mark. A read that finds a loss fails, so
 * the aggregation returns to its last commit, and the cursor goes back when the partition is opened again.
 */
import type {
  LogPage,
  LogStore,
  Position,
  ReaderMark,
  StoredEntry,
} from '../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { sizeOfMessages } from '../../core/primitives/calls/read-ahead.ts'
import { pageMax, readPagesAfter } from './outputs.ts'

export interface Cursor {
  after: Position
  /** Ids are remembered in two generations, which begin after these positions. */
  olderAfter: Position
  newerAfter: Position
  /** It holds only for its own `after`, because release 0.6 keeps it unchanged while it moves the cursor. */
  mark?: ReaderMark & { readonly after: Position }
}

export interface SourcePartition {
  /** Opening has moved the cursor back or given it a mark, which must be committed even if no event follows. */
  readonly hasNewMark: boolean
  /** Adds the next page to the buffer. */
  read(sizeMax: number): Promise<LogPage>
  buffered(): number
  /** In characters. */
  bufferedSize(): number
  /** Advances the cursor past this many entries of the buffer, and returns them without duplicates. */
  take(count: number): StoredEntry[]
}

interface SourceOptions {
  readonly node: HoldfastNode
  /** That of the aggregation. */
  readonly name: string
  readonly log: string
}

const generationSize = 10_000

export const firstCursor = (): Cursor => ({
  after: 'oldest',
  olderAfter: 'oldest',
  newerAfter: 'oldest',
})

function moveBack(cursor: Cursor, position: Position): void {
  for (const name of ['after', 'olderAfter', 'newerAfter'] as const)
    if (cursor[name] !== 'oldest' && cursor[name] > position) cursor[name] = position
}

export async function openSourcePartition(
  { node, name, log }: SourceOptions,
  store: LogStore,
  partition: number,
  cursor: Cursor,
): Promise<SourcePartition> {
  const { after: storedAfter } = cursor
  const storedMark = cursor.mark?.after === storedAfter ? cursor.mark : undefined
  const resumed = await store.resume?.(log, partition, {
    name,
    after: storedAfter,
    mark: storedMark,
  })
  if (resumed !== undefined) moveBack(cursor, resumed.after)
  if (resumed?.mayHaveSkipped)
    node.observer.event('eventsMaybeSkipped', {
      aggregation: name,
      partition,
      position: resumed.after,
    })
  let mark = resumed?.mark
  let older = new Set<string>()
  let newer = new Set<string>()

  async function reloadRecentIds(): Promise<void> {
    for await (const page of readPagesAfter(store, [log, partition, cursor.olderAfter])) {
      for (const { id, position, appendedAtMs } of page) {
        if (position > cursor.after) return
        // A first mark knows only its own entry, and earlier ones can have later times.
        if (storedMark === undefined && mark !== undefined && appendedAtMs > mark.latestMs)
          mark = { ...mark, latestMs: appendedAtMs }
        if (cursor.newerAfter !== 'oldest' && position <= cursor.newerAfter) older.add(id)
        else newer.add(id)
        if (position === cursor.after) return
      }
    }
  }
  if (cursor.after !== 'oldest') await reloadRecentIds()

  const buffer: StoredEntry[] = []
  let bufferedSize = 0
  let readAfter = cursor.after

  /** @param taken the entries that it passes. */
  function moveTo(after: Position, taken: readonly StoredEntry[] = []): void {
    cursor.after = after
    if (mark === undefined) return
    const { position, appendedAtMs } = taken.at(-1) ?? mark
    const latestMs = Math.max(mark.latestMs, ...taken.map((entry) => entry.appendedAtMs))
    mark = { position, appendedAtMs, latestMs }
    cursor.mark = { ...mark, after }
  }
  moveTo(readAfter)

  const isFirstMark = mark !== undefined && storedMark === undefined && storedAfter !== 'oldest'
  return {
    hasNewMark: isFirstMark || cursor.after !== storedAfter,
    async read(sizeMax) {
      const page = await store.read(log, partition, readAfter, { limit: pageMax, sizeMax })
      if (resumed !== undefined) await resumed.verify(readAfter, page)
      bufferedSize += sizeOfMessages(page.entries)
      buffer.push(...page.entries)
      readAfter = page.next
      if (buffer.length === 0) moveTo(readAfter)
      return page
    },
    buffered: () => buffer.length,
    bufferedSize: () => bufferedSize,
    take(count) {
      const entries = buffer.splice(0, count)
      bufferedSize -= sizeOfMessages(entries)
      moveTo(buffer.length === 0 ? readAfter : (entries.at(-1) as StoredEntry).position, entries)
      return entries.filter(({ id, position }) => {
        const { size } = newer
        const isFirst = newer.add(id).size > size && !older.has(id)
        if (newer.size >= generationSize) {
          older = newer
          newer = new Set()
          cursor.olderAfter = cursor.newerAfter
          cursor.newerAfter = position
        }
        return isFirst
      })
    },
  }
}
