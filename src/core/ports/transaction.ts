/**
 * The types with which features join the user's transaction. A feature supplies a `TransactionPart`: a generator that yields
 * statements and receives their results.
 *
 * The generator never connects, begins, commits or retries. It therefore works with every client, and is synchronous if the
 * client is.
 */
import type { SqlValue } from '../runtime/sql.ts'

/** The transaction object of your client, known by its shape. */
export type Transaction = AsyncTransaction | SyncTransaction

/**
 * A connection of pg or mysql2; a transaction of postgres.js, Prisma, TypeORM, Knex, Sequelize, MikroORM, Kysely or
 * Drizzle; or the result of `sqlTransaction()`. Never a pool.
 */
export type AsyncTransaction =
  | { query(text: string, values?: unknown[]): unknown }
  | { unsafe(text: string, values?: never[]): PromiseLike<unknown> }
  | { executeQuery(query: never): PromiseLike<unknown> }
  | { execute(query: never): PromiseLike<unknown> }
  | { $queryRawUnsafe(text: string, ...values: never[]): PromiseLike<unknown> }
  | { raw(text: string): unknown; queryBuilder(): unknown }
  | { afterCommit(hook: never): unknown; commit(): PromiseLike<unknown> }
  | { getTransactionContext(): unknown; flush(): PromiseLike<unknown> }
  | SqlTransaction

/** The transaction of any other client: see `sqlTransaction()`. */
export interface SqlTransaction {
  /** For Holdfast's own use. */
  holdfastRunner(): unknown
}

/** A database of better-sqlite3 or node:sqlite in which a transaction is open. */
export interface SyncTransaction {
  /** Compiles a statement. */
  prepare(text: string): { all(...values: never[]): unknown[] }
}

/** The result of a call that joins a transaction. It is synchronous if the transaction is. */
export type Joined<Tx, Result> = Tx extends SyncTransaction ? Result : Promise<Result>

/** `mysql` is MariaDB, too. */
export type SqlDialect = 'postgres' | 'mysql' | 'sqlite'

/** The drivers `mysql` and `mariadb` reach the same servers. For an SQL engine, the result is its dialect. */
export const engineFamily = (engine: string | undefined): string | undefined =>
  engine === 'mariadb' ? 'mysql' : engine

/** A generator that yields statements, receives the result of each, and returns its own result. */
export type TransactionPart<Result> = Generator<PartStatement, Result, PartAnswer>

export interface PartStatement {
  /** With `?` for each value, in every dialect; there is no other `?` in it. */
  readonly text: string
  readonly values: readonly PartValue[]
  /**
   * For `DatabaseStore.run`: this read must not wait for a transaction that the user keeps open on SQLite. On a shared
   * connection, it joins that transaction.
   */
  readonly allowsDirtyRead?: boolean
  /**
   * On MariaDB, it may lock rows that are newer than the snapshot, whatever `innodb_snapshot_isolation` is. Default: `true` for
   * Holdfast's own tables.
   */
  readonly readsLatest?: boolean
}

/** SQLite keeps a boolean as 0 or 1. */
export type PartValue = SqlValue | boolean

export interface PartAnswer {
  /** Set if `allowsDirtyRead` took effect, so that the rows may not be committed. */
  readonly isDirty?: boolean
  /**
   * Clients convert rows differently, so name each column with one lower-case word, and cast numbers that can exceed 2^53 to
   * text.
   */
  readonly rows: readonly Readonly<Record<string, unknown>>[]
  /** Rows inserted, updated or deleted, as the client counts them: MySQL counts an upsert in its own way. */
  readonly changed: number
  /** From `DatabaseStore.run` on MySQL, which has no `RETURNING`: the `AUTO_INCREMENT` value of an inserted row. */
  readonly insertId?: number | string
}

/** Idempotent DDL statements that create a feature's tables, in execution order. */
export type PartTables = Readonly<Record<SqlDialect, readonly string[]>>

export type Isolation = 'read committed' | 'repeatable read' | 'serializable'
export const isolations: readonly Isolation[] = [
  'read committed',
  'repeatable read',
  'serializable',
]

/**
 * Database is the user's own database where Holdfast opens the transactions: `postgres(pool)`, `mariadb(pool)` and
 * `sqlite(connection)`.
 *
 * Guaranteed: all statements on `tx` run on one connection and commit together; `tx` refuses calls after the end.
 * Not guaranteed: any retry or time limit, which `transaction()` adds. A call inside the work of another is a
 * transaction of its own: pass `tx` on to join.
 */
export interface Database<Tx> {
  readonly dialect: SqlDialect
  /** `false`: Holdfast must not create or change its tables in this database. */
  readonly migrate?: boolean
  /** The Postgres schema of Holdfast's tables. Default: the `search_path` decides. */
  readonly schema?: string | undefined
  /** `true`: the work may be asynchronous on SQLite, too, as it is with an ORM. */
  readonly allowsAsyncWork?: boolean
  /**
   * Commits if the work returns. What it throws rolls back and passes through. A refusal that it returns rolls back and
   * is returned. On SQLite the work must be synchronous: it would hold up every other writer.
   * @throws {OutcomeUnknownError} the commit got no answer, and the database cannot tell.
   */
  transaction<Result>(
    work: (tx: Tx) => Result | Promise<Result>,
    options?: DatabaseTransactionOptions,
  ): Promise<Result>
  /** For tools: one connection, until it is released. */
  session(): Promise<DatabaseSession<Tx>>
  /** For tools: the pool that the connections come from. */
  readonly underlyingClient?: (() => unknown) | undefined
}

export interface DatabaseTransactionOptions {
  /** The isolation level. Default: that of the connection. SQLite is always serializable. */
  readonly isolation?: Isolation
  /** Postgres and MariaDB then refuse writes and row locks. SQLite ignores it. Default `false`. */
  readonly readOnly?: boolean
  /** Closes the connection: before the commit, that rolls back. */
  readonly signal?: AbortSignal
}

export interface DatabaseSession<Tx> {
  readonly tx: Tx
  /** Runs one statement, with `?` for each value. It throws the client's errors. */
  readonly ask: (text: string, ...values: (string | number)[]) => Promise<PartAnswer['rows']>
  /** @param isClean `false` closes it: the pool must not hand it out again. */
  release(isClean: boolean): void
}
