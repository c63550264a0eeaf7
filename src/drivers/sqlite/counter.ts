/**
 * The clock and the counter of one SQLite file. They are a single row that a write batch advances first, and from which its
 * later statements read the time and their sequence numbers.
 *
 * Numbers only grow, and are never reused. They start from the file's time, so those of a new file are above those of its
 * predecessor. There are 1,024 per millisecond, and they are safe integers until the year 2248.
 */
import type { SqlStatement } from '../../runtime/sql.ts'
import {
  type ClockReading,
  clockAdvance,
  clockColumns,
  clockNow,
  clockParameters,
} from './due-clock.ts'

/** A migration that comes before those of queues and records. */
export const counterTable: string = `
  CREATE TABLE holdfast_counter (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    next_number INTEGER NOT NULL,
    ${clockColumns}
  ) STRICT;
  INSERT INTO holdfast_counter (id, next_number) VALUES (1, 1);
`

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
