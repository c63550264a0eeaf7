/**
 * Counts the attempts at a partition's current message, to detect one that crashes its consumers. Logs do not count
 * deliveries, and a write for every message would cost too much. So only retries and the first message of a new owner are
 * recorded.
 */
import type { StoredEntry } from '../../ports/log-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'

export interface AttemptNotes {
  /** Returns how many attempts earlier owners have started. */
  before(entry: StoredEntry): Promise<number>
  /** Records an attempt. Call it before the handler. */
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
