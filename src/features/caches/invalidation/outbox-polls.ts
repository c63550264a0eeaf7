/**
 * Finds the invalidations that wait in the outbox. The caches of one database that ask together share a statement.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { createPollBatcher } from '../../../core/primitives/calls/shared-polls.ts'
import type { Timers } from '../../../core/runtime/clock.ts'

/** SQLite allows 500 terms in a compound statement. */
const outboxesMax = 200
const polls = new WeakMap<DatabaseStore, (outbox: string) => Promise<boolean>>()

/** One seek for each outbox, however many rows the others have. */
const firstRowSql = (_: string, n: number): string =>
  `SELECT ${n} AS n FROM (SELECT seq FROM holdfast_outbox WHERE outbox = ? AND seq > 0 ORDER BY seq LIMIT 1) AS oldest`

async function haveRows(database: DatabaseStore, outboxes: readonly string[]): Promise<boolean[]> {
  const text = outboxes.map(firstRowSql).join(' UNION ALL ')
  const { rows } = await database.run({ text, values: outboxes })
  const found = new Set(rows.map(({ n }) => Number(n)))
  return outboxes.map((_, n) => found.has(n))
}

export function hasRows(timers: Timers, database: DatabaseStore, outbox: string): Promise<boolean> {
  const poll =
    polls.get(database) ??
    createPollBatcher(timers, (all: readonly string[]) => haveRows(database, all), outboxesMax)
  polls.set(database, poll)
  return poll(outbox)
}
