/**
 * Counts the attempts at a partition's current message, to detect one that crashes its consumers. Logs do not count
 * deliveries, and a write for every message would cost too much. So only retries and the first message of a new owner are
 * recorded. The record also has the time of the next attempt, so that a new owner keeps to the backoff.
 */
import type { StoredEntry } from '../../../core/ports/log-store.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { clampRemainingMs } from '../../../core/runtime/clock-skew.ts'

export interface Attempts {
  /** How many have started. */
  readonly count: number
  /** What remains of the backoff after the last one. */
  readonly waitMs: number
}

export const noAttempts: Attempts = { count: 0, waitMs: 0 }

export interface AttemptCounter {
  /** Returns the attempts of earlier owners. */
  previousAttempts(entry: StoredEntry): Promise<Attempts>
  /** Records an attempt. Call it before the handler, and again with the backoff if the handler has failed. */
  write(entry: StoredEntry, attempt: number, backoffMs?: number): Promise<void>
}

/** The format of what is stored. */
interface AttemptRecord {
  readonly v: 1
  readonly position: string
  readonly attempts: number
  /** Absent while an attempt runs, and in the records of 0.6. `atMs` is wall time. */
  readonly retry?: { readonly atMs: number; readonly backoffMs: number }
}

const space = 'topic-attempts'
const retainMs = 30 * 86_400_000

export function createAttemptCounter(
  records: () => Promise<RecordStore>,
  clock: Clock,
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
      if (!stored || ![position, ...formerPositions].includes(stored.position)) return noAttempts
      const { attempts: count, retry } = stored
      const waitMs = retry ? clampRemainingMs(retry.atMs - clock.wallMs(), retry.backoffMs) : 0
      return { count, waitMs: Math.max(0, waitMs) }
    },
    async write({ position }, attempts, backoffMs = 0) {
      const retry = backoffMs > 0 && { retry: { atMs: clock.wallMs() + backoffMs, backoffMs } }
      const value = JSON.stringify({ v: 1, position, attempts, ...retry } satisfies AttemptRecord)
      for (let isWritten = false; !isWritten; ) {
        const { expected } = await read()
        const write = { space, key, value, expected, expiresInMs: retainMs, evenIfFull: true }
        isWritten = (await (await records()).put(write)) !== undefined
      }
    },
  }
}
