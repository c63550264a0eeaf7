/**
 * A commit marker is a row that the user's transaction writes, so it exists only if that commits. If the check-back finds
 * none, it writes a tombstone in its place, which prevents a late commit.
 */

import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type {
  PartAnswer,
  PartStatement,
  PartTables,
  SqlDialect,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { deleteExpired } from '../../../core/sql/join/delete-expired.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'

export type LocalOutcome = 'committed' | 'rolled-back'

// `half` names one half message, and so one attempt; names are compared exactly. `at` is a wall clock, used only for cleanup.
// The table that a start checks for comes last, because a process may crash after any statement.
/** The `CREATE` statements of transactional messages for each SQL dialect. `holdfast migrate` applies them. */
export const halfMessageTables: PartTables = {
  postgres: postgresBaseline,
  mysql: mysqlBaseline,
  sqlite: sqliteBaseline,
}

export const halfMessageSchema: SqlSchema = {
  name: 'transactional-message',
  baseline: halfMessageTables,
  migrations: [],
}

/** Longer than a process can be paused and still go on with its transaction. */
const tombstoneRetainMs = 604_800_000

export interface HalfId {
  /** Namespace and name. */
  readonly sender: string
  readonly half: string
}

/**
 * Writes the marker in the user's transaction.
 * @param identity the id of the database that the check-back reads. In any other, nothing is written.
 * @returns `elsewhere` in another database, and `rolled-back` if the check-back came first.
 */
export function* writeCommitMarker(
  dialect: SqlDialect,
  id: HalfId,
  { identity, at }: { readonly identity: string; readonly at: number },
): TransactionPart<LocalOutcome | 'elsewhere'> {
  const from = 'SELECT ?, ?, ?, ? FROM holdfast_database WHERE one = 1 AND id = ?'
  const values = [id.sender, id.half, 'committed', at, identity]
  if (isInserted(dialect, yield insertOnce(dialect, from, values))) return 'committed'
  return parseOutcome(yield selectMarker(dialect, id)) ?? 'elsewhere'
}

/**
 * Returns the outcome of the local transaction, and makes it final. It waits for a transaction that is about to commit.
 * @throws the errors of `DatabaseStore.run`, after which the outcome is still undecided.
 */
export async function resolveLocalOutcome(
  database: DatabaseStore,
  id: HalfId,
  at: number,
): Promise<LocalOutcome> {
  const { dialect } = database
  const existing = parseOutcome(await database.run(selectMarker(dialect, id)))
  if (existing !== undefined) return existing
  const values = [id.sender, id.half, 'rolled-back', at]
  const tombstone = insertOnce(dialect, 'VALUES (?, ?, ?, ?)', values)
  if (isInserted(dialect, await database.run(tombstone))) {
    // Each new tombstone deletes expired ones, so that the table does not grow.
    await deleteExpired(database, {
      table: 'holdfast_half_message',
      primaryKey: ['sender', 'half'],
      condition: `sender = ? AND outcome = 'rolled-back' AND at < ?`,
      values: [id.sender, at - tombstoneRetainMs],
    })
    return 'rolled-back'
  }
  const decided = parseOutcome(await database.run(selectMarker(dialect, id)))
  if (decided !== undefined) return decided
  throw new OutcomeUnknownError(
    `the commit marker of message "${id.half}" was deleted while it was being read`,
  )
}

/** Run it only after the message is sent and its decision is settled. */
export function deleteMarker({ sender, half }: HalfId): PartStatement {
  return {
    text: 'DELETE FROM holdfast_half_message WHERE sender = ? AND half = ?',
    values: [sender, half],
  }
}

function insertOnce(
  dialect: SqlDialect,
  source: string,
  values: PartStatement['values'],
): PartStatement {
  const insert = `INTO holdfast_half_message (sender, half, outcome, at) ${source}`
  if (dialect === 'mysql') return { text: `INSERT IGNORE ${insert}`, values }
  return { text: `INSERT ${insert} ON CONFLICT DO NOTHING RETURNING 1 AS noted`, values }
}

/** An upsert that changes nothing counts as a row in MySQL, with the flags that clients set; `IGNORE` does not. */
function isInserted(dialect: SqlDialect, { rows, changed }: PartAnswer): boolean {
  return dialect === 'mysql' ? changed === 1 : rows.length === 1
}

/** MySQL shows what was there when the transaction began, unless it is asked to lock the row. */
function selectMarker(dialect: SqlDialect, { sender, half }: HalfId): PartStatement {
  const lock = dialect === 'mysql' ? ' FOR UPDATE' : ''
  return {
    text: `SELECT outcome FROM holdfast_half_message WHERE sender = ? AND half = ?${lock}`,
    values: [sender, half],
  }
}

function parseOutcome({ rows }: PartAnswer): LocalOutcome | undefined {
  const outcome = rows[0]?.outcome
  return outcome === undefined ? undefined : (String(outcome) as LocalOutcome)
}
