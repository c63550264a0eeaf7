/**
 * The TCC fence: one row for each id, in the participant's own transaction, that says how far its effect is. The row is
 * inserted first and stays locked, so a cancel that meets a running try waits for it.
 *
 * The column `at_ms` holds the time of the last change plus an offset, so one index divides the markers into three ranges:
 *
 *     at_ms            markers                                      deleted after
 *     time             confirmed, undone or refused                 `retainMs`
 *     heldMs + time    applied                                      `appliedRetainMs`, or never without it
 *     triedMs + time   applied by the try of an unsharded branch    the same; `tried-markers.ts` lists this range
 *
 * For example, such a try at time 1_000 stores `triedMs + 1_000`, and its confirm at time 2_000 stores 2_000.
 */

import type { PartTables, SqlDialect, TransactionPart } from '../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'
import type { MarkerState } from './transitions.ts'

export interface Marker {
  readonly state: MarkerState
  /** JSON. */
  readonly result: string
  /** On Postgres, the transaction that has locked it. */
  readonly txid?: string
}

export interface MarkerKey {
  readonly scope: string
  readonly id: string
}

/** Ids are compared exactly, so they are bytes in MySQL and MariaDB. */
export const participantTables: PartTables = {
  postgres: postgresBaseline,
  sqlite: sqliteBaseline,
  mysql: mysqlBaseline,
}

export const participantSchema: SqlSchema = {
  name: 'participant',
  baseline: participantTables,
  migrations: [],
}

const insert = `INSERT INTO holdfast_effects (scope, id, state, result, at_ms)
  VALUES (?, ?, 'new', 'null', ?)`

/** Locks the marker of this id until the transaction ends, and creates it if needed. */
export function* lockMarker(
  dialect: SqlDialect,
  { scope, id }: MarkerKey,
  nowMs: number,
): TransactionPart<Marker> {
  const values = [scope, id, nowMs]
  if (dialect !== 'mysql') {
    const txid = dialect === 'postgres' ? ', txid_current()::text AS txid' : ''
    const text = `${insert} ON CONFLICT (scope, id)
      DO UPDATE SET state = holdfast_effects.state RETURNING state, result${txid}`
    return (yield { text, values }).rows[0] as unknown as Marker
  }
  // INSERT IGNORE takes a shared lock, and two repeats that both have one deadlock.
  yield { text: `${insert} ON DUPLICATE KEY UPDATE state = state`, values }
  const text = 'SELECT state, result FROM holdfast_effects WHERE scope = ? AND id = ? FOR UPDATE'
  return (yield { text, values: [scope, id] }).rows[0] as unknown as Marker
}

/** Takes no lock. */
export function* isRefusedIn({ scope, id }: MarkerKey): TransactionPart<boolean> {
  const text =
    "SELECT 1 AS found FROM holdfast_effects WHERE scope = ? AND id = ? AND state = 'refused'"
  return (yield { text, values: [scope, id] }).rows.length > 0
}

/**
 * Added to `at_ms` of an applied marker, which a compensation or confirm may still need. That moves it out of the range that
 * the purge scans.
 */
export const heldMs = 4_000_000_000_000_000

/** Takes the place of `heldMs` for the try of a TCC branch, which must get a second phase. */
export const triedMs = 5_000_000_000_000_000

export interface Retention {
  readonly retainMs: number
  readonly appliedRetainMs: number | undefined
  /** `heldMs` or `triedMs`. */
  readonly appliedOffsetMs?: number
}

/**
 * Changes a locked marker. On Postgres an upsert always finds it by the primary key. An UPDATE would scan the whole scope in the
 * index by age, for as long as the statistics do not know that scope.
 */
export function* updateMarker(
  dialect: SqlDialect,
  { scope, id }: MarkerKey,
  { state, result }: Marker,
  nowMs: number,
  appliedOffsetMs: number = heldMs,
): TransactionPart<void> {
  const set = 'SET state = ?, result = ?, at_ms = ?'
  const values = [state, result, state === 'applied' ? appliedOffsetMs + nowMs : nowMs]
  yield dialect === 'postgres'
    ? {
        text: `${insert} ON CONFLICT (scope, id) DO UPDATE ${set}`,
        values: [scope, id, nowMs, ...values],
      }
    : {
        text: `UPDATE holdfast_effects ${set} WHERE scope = ? AND id = ?`,
        values: [...values, scope, id],
      }
}

/**
 * Deletes up to `count` old markers from the first range, and as many from the range of the applied ones. It selects the rows
 * first, because a range delete would take gap locks in InnoDB.
 *
 * Release 0.2 wrote applied markers without an offset. They are moved to `heldMs` instead of being deleted. Markers of 0.1 have
 * the time 0, which is in no range, so they stay.
 */
export function* purgeMarkers(
  scope: string,
  { retainMs, appliedRetainMs, appliedOffsetMs: offsetMs = heldMs }: Retention,
  nowMs: number,
  count: number,
): TransactionPart<void> {
  const ranges = [[0, nowMs - retainMs]]
  if (appliedRetainMs !== undefined) ranges.push([offsetMs, offsetMs + nowMs - appliedRetainMs])
  const old = 'WHERE scope = ? AND at_ms > ? AND at_ms < ?'
  for (const range of ranges) {
    const values = [scope, ...range]
    const { rows } = yield {
      text: `SELECT id, state FROM holdfast_effects ${old} ORDER BY at_ms LIMIT ${count}`,
      values,
    }
    for (const { id, state } of rows) {
      // The statement repeats the range and the state, because the marker may have changed since it was selected.
      const isNeeded = state === 'applied' && range[0] === 0
      const verb = isNeeded
        ? `UPDATE holdfast_effects SET at_ms = at_ms + ${heldMs}`
        : 'DELETE FROM holdfast_effects'
      yield {
        text: `${verb} ${old} AND id = ? AND state = ?`,
        values: [...values, textOf(id), textOf(state)],
      }
    }
  }
}
