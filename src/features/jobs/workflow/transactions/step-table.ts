/**
 * The table in the user's database that makes `flow.transaction` exactly once. A row is inserted before the work and stays locked,
 * so a second attempt waits for the first, and then finds its result. If the first has lost its lease, its transaction is ended.
 */

import { endedByWorkError } from '../../../../core/errors/ended-transaction.ts'
import type { SqlDialect, TransactionPart } from '../../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../../core/runtime/migrations/sql-schema.ts'
import { joinByKey } from '../../../../core/runtime/text/mysql-key-join.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { locking } from '../../../../core/sql/leased-row/leased-row.ts'
import type { LeasedRow } from '../../../../core/sql/leased-row/types.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'

/** Ids are compared exactly, so they are bytes in MariaDB. */
export const workflowStepSchema: SqlSchema = {
  name: 'workflow',
  baseline: { postgres: postgresBaseline, sqlite: sqliteBaseline, mysql: mysqlBaseline },
  migrations: [],
}

export interface StepRowKey {
  /** The namespace and the name of the workflow. */
  readonly scope: string
  /** The id of the step. */
  readonly id: string
  readonly run: string
}

export interface StepRow {
  /** Attempts up to this one must not commit any more. */
  readonly closed: number
  /** Empty until an attempt has committed. */
  readonly result: string
}

const insert = `INSERT INTO holdfast_workflow_step (scope, id, run, closed, result, at_ms)
  VALUES (?, ?, ?, 0, '', ?)`
const byKey = 'WHERE scope = ? AND id = ?'

/** Locks the step's row until the transaction ends, inserting it if necessary. */
export function* lockStepRow(
  dialect: SqlDialect,
  { scope, id, run }: StepRowKey,
  nowMs: number,
  leased: LeasedRow,
): TransactionPart<StepRow> {
  const values = [scope, id, run, nowMs]
  // INSERT IGNORE takes a shared lock, and two attempts that both have one deadlock.
  if (dialect === 'mysql')
    yield locking(leased, { text: `${insert} ON DUPLICATE KEY UPDATE closed = closed`, values })
  const { rows } = yield dialect === 'mysql'
    ? {
        text: `SELECT closed, result, at_ms FROM holdfast_workflow_step ${byKey} FOR UPDATE`,
        values: [scope, id],
      }
    : locking(leased, {
        text: `${insert} ON CONFLICT (scope, id)
          DO UPDATE SET closed = holdfast_workflow_step.closed RETURNING closed, result, at_ms`,
        values,
      })
  const row = { closed: Number(rows[0]?.closed), result: String(rows[0]?.result) }
  // Holdfast never commits a blank row, so an older one means that the user's work committed the transaction itself.
  if (row.closed === 0 && row.result === '' && Number(rows[0]?.at_ms) !== nowMs)
    throw endedByWorkError()
  return row
}

/**
 * Changes a locked row. On Postgres an upsert always finds it by the primary key. An UPDATE would scan the whole scope in the index
 * by age, for as long as the statistics do not know that scope.
 */
export function* updateStepRow(
  dialect: SqlDialect,
  { scope, id, run }: StepRowKey,
  { closed, result }: StepRow,
): TransactionPart<void> {
  const set = 'SET closed = ?, result = ?'
  yield dialect === 'postgres'
    ? {
        text: `${insert} ON CONFLICT (scope, id) DO UPDATE ${set}`,
        values: [scope, id, run, 0, closed, result],
      }
    : { text: `UPDATE holdfast_workflow_step ${set} ${byKey}`, values: [closed, result, scope, id] }
}

export function* listRowsBefore(
  scope: string,
  beforeMs: number,
  count: number,
): TransactionPart<readonly StepRowKey[]> {
  const { rows } = yield {
    text: `SELECT id, run FROM holdfast_workflow_step WHERE scope = ? AND at_ms < ? ORDER BY at_ms LIMIT ${count}`,
    values: [scope, beforeMs],
  }
  return rows.map(({ id, run }) => ({ scope, id: textOf(id), run: textOf(run) }))
}

/** @param renewedAtMs if given, the rows get this timestamp instead of being deleted. */
export function* deleteOrRenewRows(
  dialect: SqlDialect,
  scope: string,
  ids: readonly string[],
  renewedAtMs?: number,
): TransactionPart<void> {
  if (ids.length === 0) return
  if (dialect === 'mysql') {
    const rows = joinByKey('holdfast_workflow_step', ['scope', 'id'], ids.length)
    const keys = ids.flatMap((id) => [scope, id])
    yield renewedAtMs === undefined
      ? { text: `DELETE holdfast_workflow_step FROM ${rows}`, values: keys }
      : { text: `UPDATE ${rows} SET at_ms = ?`, values: [...keys, renewedAtMs] }
    return
  }
  const where = `WHERE scope = ? AND id IN (${ids.map(() => '?').join(', ')})`
  yield renewedAtMs === undefined
    ? { text: `DELETE FROM holdfast_workflow_step ${where}`, values: [scope, ...ids] }
    : {
        text: `UPDATE holdfast_workflow_step SET at_ms = ? ${where}`,
        values: [renewedAtMs, scope, ...ids],
      }
}
