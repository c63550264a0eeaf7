/**
 * The clock for due times, and the row of the file that stores it with the counter.
 *
 * Delays must survive a reboot, so they are stored in wall time. But a wall clock can be set back,
 * and due items would then stop being due. The file therefore stores the latest time it has used, with the matching monotonic
 * reading. Its time is the later of the wall clock and the stored time plus the monotonic time since then.
 *
 * - A step back changes nothing, because time continues at the rate of the monotonic clock.
 * - A step forward is trusted, because it cannot be told from a machine that was asleep. Items that fall due within the step
 *   are due at once, and expiries and deduplication windows shrink by the step. Later delays are unaffected, because they
 *   count from the file's time.
 * - After a reboot the monotonic clock restarts. The first write anchors the stored time in the new boot, so time continues
 *   from where it was even if the wall clock was set back. Downtime counts as far as the wall clock shows it.
 *
 * A reading is taken before its batch is sent, and may be stale when the batch runs. That makes items due late, never early.
 */

import type { Clock } from '../../core/runtime/clock.ts'
import type { SqlStatement, SqlValue } from '../../core/runtime/sql.ts'

export interface ClockReading {
  readonly wallMs: number
  /** Rounded down, so that a delay counted from it cannot end early on a fraction. */
  readonly monotonicMs: number
  readonly bootId: string
}

/** The row's time as an expression over its clock columns. */
export function clockNow(wall: string, monotonic: string, boot: string): string {
  return `max(${wall}, clock_ms + CASE WHEN clock_boot = ${boot}
    THEN max(0, ${monotonic} - clock_monotonic_ms) ELSE 0 END)`
}

/** The SQL assignments that store the current time in the row. */
function clockAdvance(wall: string, monotonic: string, boot: string): string {
  return `clock_ms = ${clockNow(wall, monotonic, boot)},
    clock_monotonic_ms = CASE WHEN clock_boot = ${boot}
      THEN max(${monotonic}, clock_monotonic_ms) ELSE ${monotonic} END,
    clock_boot = ${boot}`
}

/**
 * Returns a function that reads this process's clock. Its wall time never steps back, which also protects read-only
 * statements.
 */
export function createDueClock(clock: Clock): () => ClockReading {
  let latestMs = 0
  let latestMonotonicMs = 0
  return () => {
    // In the other order, a pause between the two readings would set this clock ahead for good.
    const wallMs = Math.floor(clock.wallMs())
    const monotonicMs = Math.floor(clock.monotonicMs())
    latestMs = Math.max(wallMs, latestMs + monotonicMs - latestMonotonicMs)
    latestMonotonicMs = monotonicMs
    return { wallMs: latestMs, monotonicMs, bootId: clock.bootId }
  }
}

/** Returns the reading as parameters, in the order that statements expect. */
export function clockParameters(reading: ClockReading): readonly SqlValue[] {
  return [reading.wallMs, reading.monotonicMs, reading.bootId]
}

/** The file's time, in a batch that began with `advanceCounter`. */
export const now = '(SELECT clock_ms FROM holdfast_counter)'

/** The file's time in a read-only statement. It uses the first three parameters. */
export const nowForReads: string = `
  (SELECT ${clockNow('?1', '?2', '?3')} FROM holdfast_counter)`

const ADVANCE = `
  UPDATE holdfast_counter SET
    next_number = max(next_number, 1024 * ${clockNow('?1', '?2', '?3')}) + ?4,
    ${clockAdvance('?1', '?2', '?3')}`
const ADVANCE_RETURNING = `${ADVANCE} RETURNING next_number`

/** Advances the clock and reserves `count` numbers, which are those just below the new `next_number`. */
export function advanceCounter(reading: ClockReading, count = 0): SqlStatement {
  return { sql: ADVANCE, parameters: [...clockParameters(reading), count] }
}

/** Like `advanceCounter`, but returns `next_number`. For that SQLite builds a temporary table, which costs as much as the update. */
export function advanceAndReadCounter(reading: ClockReading, count: number): SqlStatement {
  return { ...advanceCounter(reading, count), sql: ADVANCE_RETURNING }
}
