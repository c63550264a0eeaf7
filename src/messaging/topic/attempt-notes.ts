/**
 * Notes of attempts: how often somebody began with the message at which a partition stands, so that one that kills its
 * processes is found out. A log does not count; and a note for each message would cost more than the message. So only
 * the first one of a new owner is noted, and those that failed before.
 */
import type { StoredEntry } from '../../ports/log-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'

export interface AttemptNotes {
  /** How often it was begun by others. */
  before(entry: StoredEntry): Promise<number>
  /** Before the handler is called. */
  write(entry: StoredEntry, attempt: number): Promise<void>
}

/** The format of what is stored. */
interface Note {
  readonly v: 1
  readonly position: string
  readonly attempts: number
}

const space = 'topic-attempts'
const keptMs = 30 * 86_400_000

export function attemptNotes(
  records: () => Promise<RecordStore>,
  group: string,
  partition: number,
): AttemptNotes {
  const key = `${group}/${partition}`
  async function read(): Promise<{ expected: bigint | 'absent'; note: Note | undefined }> {
    const found = await (await records()).get(space, key)
    if (found === undefined) return { expected: 'absent', note: undefined }
    return { expected: found.version, note: JSON.parse(found.value) as Note }
  }
  return {
    async before({ position, formerPositions = [] }) {
      const { note } = await read()
      return note && [position, ...formerPositions].includes(note.position) ? note.attempts : 0
    },
    async write({ position }, attempts) {
      const value = JSON.stringify({ v: 1, position, attempts } satisfies Note)
      for (let isWritten = false; !isWritten; ) {
        const { expected } = await read()
        const write = { space, key, value, expected, expiresInMs: keptMs, evenIfFull: true }
        isWritten = (await (await records()).put(write)) !== undefined
      }
    },
  }
}
