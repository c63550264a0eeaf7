/**
 * Counts the attempts at a partition's current message, to detect one that crashes its consumers. Logs do not count
 * deliveries, and a write for every message would cost too much. So only retries and the first message of a new owner are
 * recorded.
 */
import type { StoredEntry } from '../../../core/ports/log-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'

export interface AttemptCounter {
  /** Returns how many attempts earlier owners have started. */
  previousAttempts(entry: StoredEntry): Promise<number>
  /** Records an attempt. Call it before the handler. */
  write(entry: StoredEntry, attempt: number): Promise<void>
}

/** The format of what is stored. */
interface AttemptRecord {
  readonly v: 1
  readonly position: string
  readonly attempts: number
}

const space = 'topic-attempts'
const retainMs = 30 * 86_400_000

export function createAttemptCounter(
  records: () => Promise<RecordStore>,
  group: string,
  partition: number,
): AttemptCounter {
  const key = `${group}/${partition}`
  async function read(): Promise<{
    expected: bigint | 'absent'
    stored: AttemptRecord | undefined
  }> {
    const record = await (await records()).get(space, key)
    if (record === undefined) return { expected: 'absent', stored: undefined }
    return { expected: record.version, stored: JSON.parse(record.value) as AttemptRecord }
  }
  return {
    async previousAttempts({ position, formerPositions = [] }) {
      const { stored } = await read()
      return stored && [position, ...formerPositions].includes(stored.position)
        ? stored.attempts
        : 0
    },
    async write({ position }, attempts) {
      const value = JSON.stringify({ v: 1, position, attempts } satisfies AttemptRecord)
      for (let isWritten = false; !isWritten; ) {
        const { expected } = await read()
        const write = { space, key, value, expected, expiresInMs: retainMs, evenIfFull: true }
        isWritten = (await (await records()).put(write)) !== undefined
      }
    },
  }
}
