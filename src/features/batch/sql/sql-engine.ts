/**
 * The port of SQL jobs: a statement with its parameters goes in, and batches of rows come out. The SQL is the engine's own.
 */

/**
 * A value in a result, the same on every engine. Integers of 64 bits or more are `bigint`. Decimals, dates and times of day
 * are strings. Timestamps are `Date`, to the millisecond.
 */
export type SqlValue =
  | null
  | boolean
  | number
  | bigint
  | string
  | Date
  | Uint8Array
  | readonly SqlValue[]
  | ReadonlyMap<SqlValue, SqlValue>
  | { readonly [field: string]: SqlValue }

/** A row of a result, by column name. */
export type SqlRow = { readonly [column: string]: SqlValue }

/** A value that can be bound to a statement. The elements of a list have one type, or are `null`. */
export type SqlParameter =
  | null
  | boolean
  | number
  | bigint
  | string
  | Date
  | Uint8Array
  | readonly (null | boolean | number | bigint | string)[]

/** One SQL statement in the dialect of its engine. */
export interface SqlStatement {
  /** With its parameters, at most 400,000 bytes in a job. */
  readonly sql: string
  /**
   * A list for the markers `?`, or an object for named markers: `$name` on DuckDB and `:name` on Spark.
   * @defaultValue none
   */
  readonly parameters?: readonly SqlParameter[] | Readonly<Record<string, SqlParameter>>
}

/** The options of `SqlEngine.query`. */
export interface SqlQueryOptions {
  /** Interrupts the statement on the engine. */
  readonly signal?: AbortSignal
  /** Receives the engine's estimate of how much is done, from 0 to 100. It can go down. */
  readonly progress?: (percent: number) => void
  /** Receives each failure after which the driver reconnects to the running statement. */
  readonly reconnecting?: (error: Error) => void
}

/** An engine that runs SQL over files and tables: what `duckdb()` and `spark()` return. */
export interface SqlEngine {
  /**
   * Runs the statement when the iteration begins, and never runs it twice. Rows are fetched as fast as they are read, and
   * leaving the loop interrupts the statement.
   * @throws an error whose outcome is `invalid` or `not-applied` only if the statement changed nothing.
   */
  query(statement: SqlStatement, options?: SqlQueryOptions): AsyncIterable<readonly SqlRow[]>
}
