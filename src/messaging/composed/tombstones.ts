/**
 * Tombstones of cancelled messages. A broker keeps a cancelled copy until a consumer drops it, and that can be long after
 * the note about its id has expired: behind a backlog, or when the clock steps forward. So each such copy has a record
 * of its own, which outlives the note.
 */
import type { RecordStore } from '../../ports/record-store.ts'

export interface Tombstones {
  /** @param dueWithinMs the delay of the copy is over by then. */
  add(copy: string, dueWithinMs: number): Promise<void>
  /** The copy has come. @returns whether it has a tombstone. */
  arrived(copy: string): Promise<boolean>
}

const space = 'queue-cancelled'
/** For a copy that is due and has not come: it may never have been stored. */
const awaitedMs = 365 * 86_400_000
/** For a copy that was dropped: it comes again if the acknowledgement is lost. */
const droppedMs = 30 * 86_400_000
const expiresMsMax = 100 * awaitedMs

export function tombstones(records: RecordStore): Tombstones {
  return {
    async add(key, dueWithinMs) {
      const expiresInMs = Math.min(dueWithinMs + awaitedMs, expiresMsMax)
      await records.put({ space, key, expected: 'absent', value: 'true', expiresInMs })
    },
    async arrived(key) {
      const found = await records.get(space, key)
      if (found === undefined) return false
      await records.put({ space, key, expected: found.version, expiresInMs: droppedMs })
      return true
    },
  }
}
