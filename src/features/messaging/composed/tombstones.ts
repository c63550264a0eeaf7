/**
 * Tombstones of cancelled messages. A broker keeps a cancelled copy until a consumer drops it. Behind a backlog, or after a
 * clock jump, that can be long after its deduplication record has expired. Each cancelled copy therefore gets a longer-lived
 * record.
 */
import type { RecordStore } from '../../../core/ports/record-store.ts'

const space = 'queue-cancelled'
/** The retention while the copy has not arrived. It may never have been stored. */
const awaitedMs = 365 * 86_400_000
/** The retention after the copy was dropped. It is redelivered if the acknowledgement is lost. */
const droppedMs = 30 * 86_400_000
const expiresMsMax = 100 * awaitedMs

export class Tombstones {
  readonly #records: RecordStore

  constructor(records: RecordStore) {
    this.#records = records
  }

  /** @param dueWithinMs the delay of the copy is over by then. */
  async add(key: string, dueWithinMs: number): Promise<void> {
    const expiresInMs = Math.min(dueWithinMs + awaitedMs, expiresMsMax)
    await this.#records.put({ space, key, expected: 'absent', value: 'true', expiresInMs })
  }

  /** Returns whether an arriving copy has a tombstone, and shortens its retention if so. */
  async checkOnArrival(key: string): Promise<boolean> {
    const record = await this.#records.get(space, key)
    if (record === undefined) return false
    await this.#records.put({ space, key, expected: record.version, expiresInMs: droppedMs })
    return true
  }
}
