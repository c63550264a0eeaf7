/**
 * What stands behind a pool that Holdfast gives to an ORM. The pool looks like that of pg or mysql2, and each of its connections
 * is a `PoolSession`, which decides where a statement runs.
 */

export interface SqlRequest {
  /** With `$1` on Postgres, and one `?` for each value on MySQL. */
  readonly text: string
  readonly values: readonly unknown[]
  /** The caller's options for its client, such as the row mode and type parsers. */
  readonly options?: Readonly<Record<string, unknown>> | undefined
  /** MySQL: it came through `execute()`, so it uses the binary protocol. */
  readonly isPrepared?: boolean | undefined
  /** MySQL: the caller's connection does not allow several statements in one text. */
  readonly isSingle?: boolean | undefined
  /** MySQL: it is Holdfast's own query of `information_schema`. */
  readonly readsCatalog?: boolean | undefined
}

/** As the client gives it: a `Result` of pg, or `[rows or header, fields]` of mysql2. */
export type SqlResult = object

export type Send = (request: SqlRequest) => Promise<SqlResult>

/** What differs between pg and mysql2. */
export interface SqlClient {
  /** Throws the client's own errors. @param connection the `tx` of a `Database`. */
  send(connection: unknown, request: SqlRequest): Promise<SqlResult>
  rowsOf(result: SqlResult): readonly unknown[]
  withRows(result: SqlResult, rows: readonly unknown[]): SqlResult
  /** One result for the parts of one statement: rows are concatenated, and counts are added. */
  combine(results: readonly SqlResult[]): SqlResult
  /** The result of a command that was not sent, such as a deferred BEGIN. */
  empty(command: string): SqlResult
  /** The result of a text with several statements. */
  multiple(results: readonly SqlResult[]): SqlResult
}

export interface PoolSession {
  /** The pool calls it for one request at a time. */
  readonly execute: Send
  readonly status: 'idle' | 'transaction' | 'failed'
  /** Rolls back and releases its real connections, also during a statement. */
  close(): Promise<void>
}
