/**
 * The statement runner that each SQL client implements, and the helpers that the implementations share.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import type { PartAnswer, PartStatement, PartValue, SqlDialect } from '../../ports/transaction.ts'

export type StatementRunner = SyncRunner | AsyncRunner
export interface SyncRunner {
  readonly dialect: SqlDialect
  readonly sync: true
  /** As in `AsyncRunner`. */
  readonly handle?: object
  run(statement: PartStatement): PartAnswer
}
export interface AsyncRunner {
  readonly dialect: SqlDialect
  readonly sync: false
  /** Identifies the transaction, if the client has several objects for one. Default: the object that was passed. */
  readonly handle?: object
  /** The client makes a new object for each transaction. */
  readonly isOneTransaction?: true
  /** Writes nothing unless a transaction is open. */
  run(statement: PartStatement): Promise<PartAnswer>
  /** For an ORM that keeps changes in memory until it flushes them. */
  readonly unitOfWork?: UnitOfWork
  /** For a client that cannot always run the statement `SAVEPOINT`. */
  savepoint?(name: string): Promise<Savepoint>
}

export type Run = AsyncRunner['run']

export interface UnitOfWork {
  flush(): Promise<void>
  /** Call it after a flush. @returns a function that resets the entities after a rollback to this point. */
  mark(): () => Promise<void>
}

/** Each method returns a promise if the client is asynchronous. */
export interface Savepoint {
  release(): unknown
  rollBack(): unknown
  /** Frees what the client keeps for it, after an error. Never fails. */
  abandon?(): unknown
}

const clients =
  'pg, postgres.js, mysql2, better-sqlite3, node:sqlite, Prisma, TypeORM, Knex, Sequelize, MikroORM, Kysely or Drizzle, or sqlTransaction()'

/** @param remedy replaces the list of clients, if the client is known. */
export function noTransactionError(
  what: string,
  remedy?: string,
  cause?: unknown,
): InvalidArgumentError {
  const expected = remedy === undefined ? ` of ${clients}` : `: ${remedy}`
  return new InvalidArgumentError(
    `tx is ${what}; expected an open transaction${expected}`,
    cause === undefined ? undefined : { cause },
  )
}

export function endedTransactionError(client: string, cause?: unknown): InvalidArgumentError {
  const remedy = 'await this call before the commit or rollback'
  return noTransactionError(`a transaction of ${client} that has ended`, remedy, cause)
}

const dialects: ReadonlyMap<unknown, SqlDialect> = new Map([
  ['postgres', 'postgres'],
  ['postgresql', 'postgres'],
  ['cockroachdb', 'postgres'],
  ['aurora-postgres', 'postgres'],
  ['mysql', 'mysql'],
  ['mariadb', 'mysql'],
  ['aurora-mysql', 'mysql'],
  ['sqlite', 'sqlite'],
  ['sqlite3', 'sqlite'],
  ['better-sqlite3', 'sqlite'],
  ['sqljs', 'sqlite'],
])

/** @param name what the ORM calls its database. @throws {InvalidArgumentError} Holdfast has no SQL for it. */
export function parseDialect(orm: string, name: unknown): SqlDialect {
  const dialect = dialects.get(name)
  if (dialect !== undefined) return dialect
  throw new InvalidArgumentError(
    `${orm} is connected to "${String(name)}"; expected Postgres, MySQL, MariaDB or SQLite`,
  )
}

export function rowsOf(result: unknown): PartAnswer['rows'] {
  return Array.isArray(result) ? result : []
}

/** A binary column of MySQL arrives as a `Buffer` or, from Prisma, as a plain `Uint8Array`. */
export const textOf = (value: unknown): string =>
  value instanceof Uint8Array
    ? new TextDecoder('utf-8', { ignoreBOM: true }).decode(value)
    : String(value)

/** For clients that cannot bind a `bigint`. A database converts the text to the type of its column. */
export function withoutBigint(value: PartValue): PartValue {
  if (typeof value !== 'bigint') return value
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value)
}

export function hasMethods<Name extends string>(
  value: unknown,
  ...names: readonly Name[]
): value is { readonly [Key in Name]: (...values: unknown[]) => unknown } {
  return names.every((name) => typeof Reflect.get(Object(value), name) === 'function')
}
