/**
 * A minimal synchronous SQLite interface: one connection, prepared statements and positional values.
 * `nodejs/sqlite/sqlite-database.ts` adapts the library to it, so the Node runtime and the simulator run batches with the same
 * code (`sql-batch.ts`).
 *
 * Its calls block, so use it only in a dedicated thread or in virtual time. All other code uses `SqlEngine`.
 */

import type { SqlRow, SqlValue } from '../sql.ts'
import { returnsRows } from '../text/sql-text.ts'

export interface SyncDatabase {
  /** Runs a script without parameters and drops what it returns. @throws {SqliteFailure} */
  exec(sql: string): void
  /** @throws {SqliteFailure} the SQL does not parse, or names what does not exist. */
  prepare(sql: string): SyncStatement
  /** Rolls back an open transaction. Safe to repeat. */
  close(): void
}

export interface SyncStatement {
  /**
   * Runs to the end, so that no read transaction stays open behind it. The number of parameters must
   * be that of the statement, and each must be a `SqlValue`.
   *
   * Integer columns always come back as `bigint`: nothing is lost here. Of two columns with one name the
   * last wins. Rows have no prototype.
   * @throws {SqliteFailure}
   */
  run(parameters: readonly SqlValue[]): SyncResult
}

export interface SyncResult {
  readonly rows: readonly SqlRow[]
  /** Rows this statement inserted, updated or deleted itself; not those of its triggers. */
  readonly changes: number
}

/** An error of SQLite itself, with its extended result code: the low eight bits are the kind. */
export class SqliteFailure extends Error {
  override readonly name = 'SqliteFailure'
  readonly resultCode: number

  /** The runtime that throws it may belong to another copy of the package. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return value instanceof Error && value.name === 'SqliteFailure'
  }

  constructor(resultCode: number, message: string, options?: ErrorOptions) {
    super(message, options)
    this.resultCode = resultCode
  }
}

/** The result codes that are told apart here, from https://sqlite.org/rescode.html. */
export const sqliteCodes = {
  error: 1,
  busy: 5,
  locked: 6,
  noMemory: 7,
  readOnly: 8,
  ioError: 10,
  corrupt: 11,
  full: 13,
  cannotOpen: 14,
  protocol: 15,
  schema: 17,
  tooBig: 18,
  constraint: 19,
  mismatch: 20,
  misuse: 21,
  range: 25,
  notDatabase: 26,
  /** Extended: a write failed part way, for another reason than a full disk. */
  ioErrorWrite: 778,
} as const

/** A connection that the user has open: of better-sqlite3 or `node:sqlite`. */
export interface SyncSqlite {
  /** Compiles a statement. */
  prepare(text: string): {
    all(...values: SqlValue[]): Readonly<Record<string, unknown>>[]
    run(...values: SqlValue[]): { readonly changes: number | bigint }
  }
  /** better-sqlite3 */
  readonly inTransaction?: boolean
  /** `node:sqlite` */
  readonly isTransaction?: boolean
}

/** `undefined`: the object is no connection of these libraries, and does not tell. */
export function isInTransaction(database: SyncSqlite): boolean | undefined {
  return database.inTransaction ?? database.isTransaction
}

export function runSync(
  database: SyncSqlite,
  { text, values }: { readonly text: string; readonly values: readonly (SqlValue | boolean)[] },
): { readonly rows: Readonly<Record<string, unknown>>[]; readonly changed: number } {
  const statement = database.prepare(text)
  const bound = values.map(toSqliteValue)
  if (hasResultColumns(statement as DescribedStatement, text)) {
    const rows = statement.all(...bound)
    return { rows, changed: rows.length }
  }
  return { rows: [], changed: Number(statement.run(...bound).changes) }
}

/** The description of a compiled statement's result, which SQLite gives to some libraries. */
interface DescribedStatement {
  /** better-sqlite3 */
  readonly reader?: boolean
  /** `node:sqlite` */
  columns?(): readonly unknown[]
}

/** better-sqlite3 refuses `all` for a statement without rows, and `all` gives no count of changes in any library. */
function hasResultColumns(statement: DescribedStatement, text: string): boolean {
  if (statement.reader !== undefined) return statement.reader
  // `columns` creates an object for each column, which a plain query does not need.
  if (statement.columns === undefined || /^\s*select/i.test(text))
    return returnsRows(text, 'sqlite')
  return statement.columns().length > 0
}

/** better-sqlite3 stores the number 1 as 1.0 where a column has no type, and knows no booleans. */
export const toSqliteValue = (value: SqlValue | boolean): SqlValue => {
  if (typeof value === 'boolean') return value ? 1n : 0n
  return typeof value === 'number' && Number.isSafeInteger(value) ? BigInt(value) : value
}
