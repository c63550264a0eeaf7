/**
 * A monotonic clock for a store whose clients run on other machines. After a reboot it continues from the last time saved in
 * the file, so a lease survives the reboot just as its holder does. Downtime is not counted, which can lengthen a lease but
 * never shorten it.
 */
import type { Clock } from '../../core/runtime/clock.ts'
import type { SqlFile, SqlStatement } from '../../core/runtime/sql.ts'

/** A migration that runs after the stores' migrations. */
export const clockTable: string = `
  CREATE TABLE holdfast_served_clock (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    boot TEXT NOT NULL,
    offset_ms REAL NOT NULL,  -- to the monotonic clock of that boot
    last_ms REAL NOT NULL
  ) STRICT;
  INSERT INTO holdfast_served_clock VALUES (1, '', 0, 0);
`

const RESUME = `
  UPDATE holdfast_served_clock SET
    offset_ms = CASE WHEN boot = ?1 THEN offset_ms ELSE last_ms - ?2 END, boot = ?1
  RETURNING offset_ms`

const SAVE_TIME = 'UPDATE holdfast_served_clock SET last_ms = ?1'

export interface ContinuedClock {
  readonly clock: Clock
  /** A wrapper of the file that saves the current time with every write. */
  readonly file: SqlFile
}

export async function openContinuedClock(file: SqlFile, machine: Clock): Promise<ContinuedClock> {
  const parameters = [machine.bootId, machine.monotonicMs()]
  const { results } = await file.run({ statements: [{ sql: RESUME, parameters }] })
  const offsetMs = Number(results[0]?.rows[0]?.offset_ms)
  const clock: Clock = {
    wallMs: machine.wallMs,
    monotonicMs: () => machine.monotonicMs() + offsetMs,
    bootId: 'continued',
  }
  return {
    clock,
    file: {
      ...file,
      async run(batch) {
        if (batch.mode === 'read') return file.run(batch)
        const saveTime: SqlStatement = { sql: SAVE_TIME, parameters: [clock.monotonicMs()] }
        const outcome = await file.run({ ...batch, statements: [...batch.statements, saveTime] })
        const isApplied = outcome.refusedAt === undefined
        return isApplied ? { ...outcome, results: outcome.results.slice(0, -1) } : outcome
      },
    },
  }
}
