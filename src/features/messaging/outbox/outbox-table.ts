/**
 * The outbox table and its statements, for each dialect.
 *
 * There is no cursor. Transactions can commit out of sequence order, so a reader that continued from the highest number seen
 * would skip late commits. Instead, each row is deleted by its number once it is sent.
 */

import type {
  PartStatement,
  PartTables,
  SqlDialect,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import type { SqlValue } from '../../../core/runtime/sql.ts'
import { joinByKey } from '../../../core/runtime/text/mysql-key-join.ts'
import { commitTriggerMigration } from './commit-trigger.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'
import { targetIndexMigration } from './target-index.ts'

// `seq` grows in the order of sending wherever one transaction waits for the other. A failover that loses commits
// reuses their numbers, so a row is changed only by its `RowKey`. `at` is the time of writing: see `insertRow`. Dead letters are rows of `NAME.dead`
// with a `reason`, which tells them from the waiting messages of an outbox that has that name.
/** The `CREATE` statements of the outbox for each SQL dialect. `holdfast migrate` applies them. */
export const outboxTables: PartTables = {
  postgres: postgresBaseline,
  mysql: mysqlBaseline,
  sqlite: sqliteBaseline,
}

export const outboxSchema: SqlSchema = {
  name: 'outbox',
  baseline: outboxTables,
  migrations: [commitTriggerMigration, targetIndexMigration],
  numbered: [{ table: 'holdfast_outbox', column: 'seq', order: 'outbox DESC, seq DESC' }],
}

export interface OutboxRow {
  readonly seq: SqlValue
  readonly target: string
  readonly id: string
  readonly message: string
  readonly at: number
  readonly reason: string | null
}

export type NewRow = Omit<OutboxRow, 'seq' | 'reason'>
export type RowKey = Pick<OutboxRow, 'seq' | 'id' | 'at'>

/** Milliseconds since the epoch. SQLite has none, because its processes share the clock of their machine. */
export const serverClocks: Partial<Record<SqlDialect, string>> = {
  postgres: "CAST(floor(date_part('epoch', clock_timestamp()) * 1000) AS bigint)",
  mysql: "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(3)) DIV 1000",
}

export interface InsertOptions {
  /** The stored id of the relay's database. In any other database, nothing is inserted. */
  readonly id?: string | undefined
  /** Unless it holds, nothing is inserted. Only on MySQL. */
  readonly condition?: PartStatement | undefined
  /**
   * If given, the server's clock replaces `at`, so that a row's age does not depend on two machines' clocks.
   */
  readonly dialect?: SqlDialect
}

export function insertRow(
  outbox: string,
  { target, id, message, at }: NewRow,
  { id: databaseId, condition, dialect }: InsertOptions = {},
): PartStatement {
  const insert = 'INSERT INTO holdfast_outbox (outbox, target, id, message, at)'
  const clock = dialect && serverClocks[dialect]
  const row = `?, ?, ?, ?, ${clock ?? '?'}`
  const values = [outbox, target, id, message, ...(clock === undefined ? [at] : [])]
  const conditions = condition === undefined ? [] : [condition]
  if (databaseId !== undefined)
    conditions.push({ text: 'one = 1 AND id = ?', values: [databaseId] })
  if (conditions.length === 0) return { text: `${insert} VALUES (${row})`, values }
  const from = databaseId === undefined ? 'DUAL' : 'holdfast_database'
  return {
    text: `${insert} SELECT ${row} FROM ${from} WHERE ${conditions.map(({ text }) => text).join(' AND ')}`,
    values: [...values, ...conditions.flatMap((one) => one.values)],
  }
}

/** Deletes a row that this transaction has inserted. It reads the number first, because on MySQL a search would lock other rows. */
export function* deleteNewRow(
  outbox: string,
  { target, id, message }: NewRow,
): TransactionPart<void> {
  const { rows } = yield {
    text: 'SELECT seq FROM holdfast_outbox WHERE outbox = ? AND id = ? AND target = ? AND message = ? ORDER BY seq DESC LIMIT 1',
    values: [outbox, id, target, message],
  }
  for (const { seq } of rows)
    yield {
      text: `DELETE FROM holdfast_outbox WHERE outbox = ? AND seq = ${BigInt(String(seq))}`,
      values: [outbox],
    }
}

const rowColumns = 'seq, target, id, message, at, reason'

/** The columns of a row and, on a server, `now_ms`: the time on the clock that `insertRow` uses. */
export function withServerTime(dialect: SqlDialect): string {
  const clock = serverClocks[dialect]
  return clock === undefined ? rowColumns : `${clock} AS now_ms, ${rowColumns}`
}

/** Selects the oldest rows, except those for `skipped` targets. */
export function selectOldest(
  outbox: string,
  skipped: readonly string[],
  { limit, columns = rowColumns }: { readonly limit: number; readonly columns?: string },
): PartStatement {
  // Only where dead letters can be: without statistics, this condition can turn the planner away from the index.
  const waiting = outbox.endsWith('.dead') ? ' AND reason IS NULL' : ''
  const conditions = waiting + ' AND target <> ?'.repeat(skipped.length)
  return {
    text: `SELECT ${columns} FROM holdfast_outbox
      WHERE outbox = ? AND seq > ?${conditions} ORDER BY seq LIMIT ${limit}`,
    values: [outbox, 0, ...skipped],
  }
}

export function selectDead(outbox: string, after: SqlValue, limit: number): PartStatement {
  return {
    text: `SELECT seq, target, id, message, at, reason FROM holdfast_outbox
      WHERE outbox = ? AND seq > ? AND reason IS NOT NULL ORDER BY seq LIMIT ${limit}`,
    values: [`${outbox}.dead`, after],
  }
}

export function selectBySeq(
  outbox: string,
  seqs: readonly SqlValue[],
  columns: string = rowColumns,
): PartStatement {
  const padded = padToPowerOfTwo(seqs)
  return {
    text: `SELECT ${columns} FROM holdfast_outbox WHERE outbox = ? AND seq IN (${marks(padded)}) ORDER BY seq`,
    values: [outbox, ...padded],
  }
}

export function deleteRows(
  dialect: SqlDialect,
  outbox: string,
  rows: readonly RowKey[],
): PartStatement {
  const seqs = padToPowerOfTwo(rows.map(({ seq }) => seq))
  const ids = padToPowerOfTwo(rows.map(({ id }) => id))
  const isSame = `id IN (${marks(ids)}) AND at <= ?`
  const sameValues = [...ids, Math.max(...rows.map(({ at }) => at))]
  if (dialect !== 'mysql') {
    return {
      text: `DELETE FROM holdfast_outbox WHERE outbox = ? AND seq IN (${marks(seqs)}) AND ${isSame}${counting(dialect)}`,
      values: [outbox, ...seqs, ...sameValues],
    }
  }
  const sent = joinByKey('holdfast_outbox', ['seq'], seqs.length, 'SIGNED')
  return {
    text: `DELETE holdfast_outbox FROM ${sent} WHERE outbox = ? AND ${isSame}`,
    values: [...seqs, outbox, ...sameValues],
  }
}

/** On Postgres, `changed` counts the returned rows. */
const counting = (dialect: SqlDialect): string => (dialect === 'postgres' ? ' RETURNING 1' : '')

const marks = (values: readonly SqlValue[]): string => values.map(() => '?').join(', ')

/** Moves a row to the dead letters, or back. */
export function moveRow(
  dialect: SqlDialect,
  from: string,
  to: string,
  { seq, id, at }: RowKey,
  reason: string | null,
): PartStatement {
  return {
    text: `UPDATE holdfast_outbox SET outbox = ?, reason = ? WHERE outbox = ? AND seq = ? AND id = ? AND at = ?${counting(dialect)}`,
    values: [to, reason, from, seq, id, at],
  }
}

export function parseKey({ seq, id, at }: Readonly<Record<string, unknown>>): RowKey {
  return { seq: seq as SqlValue, id: text(id), at: Number(at) }
}

export function parseRow(row: Readonly<Record<string, unknown>>): OutboxRow {
  const { target, message, reason } = row
  return {
    ...parseKey(row),
    target: text(target),
    message: text(message),
    reason: reason === null ? null : text(reason),
  }
}

/** MariaDB gives bytes for names that are compared exactly. */
const text = (value: unknown): string =>
  value instanceof Uint8Array ? new TextDecoder().decode(value) : String(value)

/** Padding limits the number of distinct statements that the database sees. */
function padToPowerOfTwo(seqs: readonly SqlValue[]): readonly SqlValue[] {
  const length = 2 ** Math.ceil(Math.log2(seqs.length))
  return Array.from({ length }, (_, index) => seqs[Math.min(index, seqs.length - 1)] ?? 0)
}
