/**
 * The clock and the counter of one SQLite file: a single row that each writing batch moves on first, and from
 * which the statements behind it read the time and their numbers.
 *
 * Numbers are never used twice and only grow. They start at the file's time, so those of a new file are above those
 * of the one before it. 1,024 of them fit a millisecond, and they are safe integers until the year 2248.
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

/** The file's time, in a batch that began with `advanced`. */
export const now = '(SELECT clock_ms FROM holdfast_counter)'

/** The file's time for those who only look. It takes the first three parameters. */
export const nowToReaders: string = `
  (SELECT ${clockNow('?1', '?2', '?3')} FROM holdfast_counter)`

const ADVANCE = `
  UPDATE holdfast_counter SET
    next_number = max(next_number, 1024 * ${clockNow('?1', '?2', '?3')}) + ?4,
    ${clockAdvance('?1', '?2', '?3')}`
const ADVANCE_RETURNING = `${ADVANCE} RETURNING next_number`

/** Takes `count` numbers: those below `next_number` after it. */
export function advanced(reading: ClockReading, count = 0): SqlStatement {
  return { sql: ADVANCE, parameters: [...clockParameters(reading), count] }
}

/** As `advanced`, and returns `next_number`. For that SQLite builds a temporary table, which costs as much as the update. */
export function advancedReturning(reading: ClockReading, count: number): SqlStatement {
  return { ...advanced(reading, count), sql: ADVANCE_RETURNING }
}
