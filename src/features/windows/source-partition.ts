/**
 * The reader of one partition of an aggregation's source. It drops an entry whose id is among the last 10,000, as when an
 * outbox has sent it twice. A commit has no ids, only the position from which the next process reads them again.
 */
import type { LogPage, LogStore, Position, StoredEntry } from '../../core/ports/log-store.ts'
import { sizeOfMessages } from '../../core/primitives/calls/read-ahead.ts'
import { pageMax, readPagesAfter } from './outputs.ts'

export interface Cursor {
  after: Position
  /** Ids are remembered in two generations, which begin after these positions. */
  olderAfter: Position
  newerAfter: Position
}

export interface SourcePartition {
  /** Adds the next page to the buffer. */
  read(sizeMax: number): Promise<LogPage>
  buffered(): number
  /** In characters. */
  bufferedSize(): number
  /** Advances the cursor past this many entries of the buffer, and returns them without duplicates. */
  take(count: number): StoredEntry[]
}

const generationSize = 10_000

export const firstCursor = (): Cursor => ({
  after: 'oldest',
  olderAfter: 'oldest',
  newerAfter: 'oldest',
})

export async function openSourcePartition(
  store: LogStore,
  log: string,
  partition: number,
  cursor: Cursor,
): Promise<SourcePartition> {
  let older = new Set<string>()
  let newer = new Set<string>()

  async function reloadRecentIds(): Promise<void> {
    for await (const page of readPagesAfter(store, [log, partition, cursor.olderAfter])) {
      for (const { id, position } of page) {
        if (position > cursor.after) return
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

  return {
    async read(sizeMax) {
      const page = await store.read(log, partition, readAfter, { limit: pageMax, sizeMax })
      bufferedSize += sizeOfMessages(page.entries)
      buffer.push(...page.entries)
      readAfter = page.next
      if (buffer.length === 0) cursor.after = readAfter
      return page
    },
    buffered: () => buffer.length,
    bufferedSize: () => bufferedSize,
    take(count) {
      const entries = buffer.splice(0, count)
      bufferedSize -= sizeOfMessages(entries)
      cursor.after = buffer.length === 0 ? readAfter : (entries.at(-1) as StoredEntry).position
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
