/**
 * One shard as Holdfast itself uses it: statements and transactions with a time limit and typed errors. Work is a
 * generator of statements, so the same code is synchronous on SQLite.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Database, DatabaseSession } from '../../../core/ports/transaction.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { numberPlaceholders } from '../../../core/runtime/text/sql-text.ts'
import type { ReplicaReads } from '../read-write-split/replica-reads.ts'
import { requireNoRebuild } from '../reads/rebuilt-tables.ts'
import { pagesOf } from '../sql/list.ts'
import { type Dialect, dialects, type QueryResult, type Row, type Statement } from './dialects.ts'
import { requireClientOptions } from './mariadb-literals.ts'

export type Steps<Result> = Generator<Statement, Result, QueryResult>

export interface Shard {
  /** The namespace and the name of the `shards`, as their tables store it. */
  readonly scope: string
  readonly name: string
  readonly database: Database<unknown>
  /** If the database is the primary of a read-write split. */
  readonly replicas?: ReplicaReads | undefined
  readonly dialect: Dialect
  /** Set within a transaction whose snapshot may predate the last broadcast. */
  readonly hasOldSnapshot?: boolean
  /** A statement with `?` for each value. */
  sql(text: string, ...values: readonly unknown[]): Statement
  run(statement: Statement, signal?: AbortSignal): Promise<QueryResult>
  /** Lends a connection. */
  use<Result>(work: (tx: unknown) => Promise<Result>, options: UseOptions): Promise<Result>
  /** Reads from one snapshot. */
  read<Result>(steps: Steps<Result>, signal?: AbortSignal): Promise<Result>
  /** Runs one transaction at READ COMMITTED. It may have committed despite an error, so read the state before continuing. */
  write<Result>(steps: Steps<Result>, signal?: AbortSignal): Promise<Result>
}

interface UseOptions {
  readonly signal?: AbortSignal | undefined
  /** Throws the client's own errors, and has no time limit. */
  readonly isForPool?: boolean | undefined
  /** Whether the work opens no transaction, so that a rejected statement leaves the connection usable. */
  readonly isAutocommit: boolean
}

/** The server ends our transactions after this idle time, so that a paused process keeps no locks. */
export const idleSeconds = 10

/** MariaDB runs the first comment and MySQL the second. MySQL has no timeout just for idle transactions. */
export const mysqlIdleTimeout = '/*M! @@idle_transaction_timeout */ /*!80000 @@wait_timeout */'

const envelopes = {
  postgres: (isolation: string) => ({
    before: [
      `BEGIN ISOLATION LEVEL ${isolation}; SET LOCAL idle_in_transaction_session_timeout = '${idleSeconds}s'`,
    ],
    after: ['COMMIT'],
  }),
  mysql: (isolation: string) => ({
    before: [
      `SET @holdfast_idle = ${mysqlIdleTimeout}, @holdfast_zone = @@time_zone, ${mysqlIdleTimeout} = ${idleSeconds}`,
      `SET TRANSACTION ISOLATION LEVEL ${isolation}`,
      'BEGIN',
    ],
    after: ['COMMIT', `SET ${mysqlIdleTimeout} = @holdfast_idle, time_zone = @holdfast_zone`],
  }),
}

/** Set by `pool()`, whose transactions can hold all connections of a database while they wait for a statement of Holdfast. */
export const urgentSessions: WeakMap<object, Database<unknown>['session']> = processWide(
  'shard.urgentSessions',
  () => new WeakMap(),
)

export function createShard(
  identity: Pick<Shard, 'scope' | 'name' | 'database' | 'replicas'>,
  timers: Timers,
  timeoutMs: number,
): Shard {
  const { name, database } = identity
  const dialect = dialects[database.dialect]
  const sql: Shard['sql'] = (text, ...values) => ({
    text: inSchema(
      dialect.name === 'postgres' && values.length > 0 ? numberPlaceholders(text, '$') : text,
      database.schema,
    ),
    values,
  })

  /** A failure closes the connection, which rolls back. */
  function withConnection<Result>(
    work: (tx: unknown) => Result | Promise<Result>,
    signal?: AbortSignal,
  ) {
    return new Promise<Result>((resolve, reject) => {
      let session: DatabaseSession<unknown> | undefined
      let isDone = false
      function end(isClean: boolean): void {
        if (isDone) return
        isDone = true
        timer.cancel()
        signal?.removeEventListener('abort', abort)
        session?.release(isClean)
      }
      function fail(cause: unknown): void {
        end(false)
        reject(shardError(name, cause))
      }
      const abort = (): void => fail(new CancelledError('aborted', { cause: signal?.reason }))
      const timer = timers.schedule(timeoutMs, () => fail(`no answer within ${timeoutMs} ms`))
      if (signal?.aborted) return abort()
      signal?.addEventListener('abort', abort)
      const connecting = urgentSessions.get(database)?.() ?? database.session()
      connecting.then(async (opened) => {
        if (isDone) return opened.release(true)
        session = opened
        try {
          if (dialect.name === 'mysql') requireClientOptions(name, opened.tx)
          resolve(await work(opened.tx))
          end(true)
        } catch (cause) {
          fail(cause)
        }
      }, fail)
    })
  }

  const transaction =
    (isolation: string): Shard['read'] =>
    (steps, signal) =>
      withConnection(async (tx) => {
        if (dialect.name === 'sqlite')
          return database.transaction((inner) => runSteps(dialect, inner, steps))
        return inEnvelope({ dialect, sql }, tx, isolation, () => runSteps(dialect, tx, steps))
      }, signal)

  return {
    ...identity,
    dialect,
    sql,
    run: (statement, signal) => withConnection((tx) => dialect.run(tx, statement), signal),
    use: (work, options) =>
      options.isForPool ? lend(database, work, options) : withConnection(work, options.signal),
    read: transaction('REPEATABLE READ'),
    write: (steps, signal) =>
      transaction('READ COMMITTED')(steps, signal).finally(identity.replicas?.noteWrite),
  }
}

/** Runs the work in a transaction on a server. After a failure, close the connection. */
export async function inEnvelope<Result>(
  { dialect, sql }: Pick<Shard, 'dialect' | 'sql'>,
  tx: unknown,
  isolation: string,
  work: () => Result | Promise<Result>,
): Promise<Result> {
  const { before, after } = envelopes[dialect.name as keyof typeof envelopes](isolation)
  for (const text of before) await dialect.run(tx, sql(text))
  const result = await work()
  if (isolation === 'REPEATABLE READ') await requireNoRebuild(dialect, tx)
  for (const text of after) await dialect.run(tx, sql(text))
  return result
}

async function lend<Result>(
  database: Database<unknown>,
  work: (tx: unknown) => Promise<Result>,
  { signal, isAutocommit }: UseOptions,
): Promise<Result> {
  const { tx, release } = await database.session()
  let isClean = true
  try {
    return await untilAborted(work(tx), signal)
  } catch (error) {
    isClean = isAutocommit && outcomeOf(shardError('', error)) === 'invalid'
    throw error
  } finally {
    release(isClean)
  }
}

/** Stays synchronous if the client is. The error of a statement is thrown into the generator. */
export function runSteps<Result>(
  dialect: Dialect,
  tx: unknown,
  steps: Steps<Result>,
  first: IteratorResult<Statement, Result> = steps.next(),
): Result | Promise<Result> {
  let step = first
  while (!step.done) {
    let response: QueryResult | Promise<QueryResult>
    try {
      response = dialect.run(tx, step.value)
    } catch (error) {
      step = steps.throw(error)
      continue
    }
    if (response instanceof Promise) {
      return response.then(
        (result) => runSteps(dialect, tx, steps, steps.next(result)),
        (error: unknown) => runSteps(dialect, tx, steps, steps.throw(error)),
      )
    }
    step = steps.next(response)
  }
  return step.value
}

/** The text is sent as it is, so it may contain the user's values as literals. */
export function* query(text: string): Steps<readonly Row[]> {
  return (yield { text, values: [] }).rows
}

export function* statements(...all: readonly Statement[]): Steps<void> {
  for (const statement of all) yield statement
}

/** SQLite allows no more in a union. */
const branchesMax = 500

/** Runs queries with the same columns in one round trip, and returns the rows of each. */
export function* queryEach(selects: readonly string[]): Steps<Row[][]> {
  const results = selects.map((): Row[] => [])
  const branches = selects.map(
    (select, at) => `SELECT ${at} AS branch, found.* FROM (${select}) AS found`,
  )
  for (const page of pagesOf(branches, branchesMax)) {
    for (const row of yield* query(page.join(' UNION ALL '))) results[Number(row.branch)]?.push(row)
  }
  return results
}

/** Like `then`, but stays synchronous if the value is not a promise. */
export function andThen<Value, Next>(
  value: Value | Promise<Value>,
  next: (value: Value) => Next | Promise<Next>,
): Next | Promise<Next> {
  const isPending = typeof (value as Partial<Promise<Value>> | undefined)?.then === 'function'
  return isPending ? Promise.resolve(value).then(next) : next(value as Value)
}

interface ClientError {
  readonly code?: string
  readonly sqlState?: string
  readonly errno?: number
  readonly message?: string
}

/** The SQLSTATE classes of errors that a retry cannot fix, and the numbers of such MariaDB errors that have no class. */
const permanentStates = /^(0A|21|22|23|42|44|45|54|P0)...$/
const permanentNumbers = [1111, 1153, 1265, 1267, 1271, 1364]
const transientOnSqlite = /locked|busy|is full|I\/O|unable to open|out of memory/i

const noShardTable = /holdfast_shard\w*["'] does(?:n't| not) exist|no such table: holdfast_shard/

export const resetAdvice =
  'If all databases were reset on purpose, give the shards a new name, or also reset the engine of "records", which has their map'

/** Translates the error of a statement that changed none of the user's data. */
export function shardError(shard: string, cause: unknown): Error {
  if (isHoldfastError(cause)) return cause
  const { code = '', sqlState = code, errno = 0 } = (cause ?? {}) as ClientError
  const message = errorMessage(cause)
  const options = { cause, details: { shard } }
  if (noShardTable.test(message)) {
    return new ConfigurationError(
      `the database given as "${shard}" has no bucket assignments (${message}); expected the one that had this name before. ${resetAdvice}`,
      options,
    )
  }
  const isPermanent = /SQLITE|^ERR_INVALID_ARG/.test(code)
    ? !transientOnSqlite.test(message)
    : permanentStates.test(sqlState) || permanentNumbers.includes(errno)
  return isPermanent
    ? new InvalidArgumentError(`shard "${shard}" refused the statement: ${message}`, options)
    : new UnavailableError(`shard "${shard}" is unavailable: ${message || code}`, options)
}

/** MySQL's error number. */
export const lockWaitTimeout = 1205

/** Whether the transaction was rolled back for the sake of another. 1020 is that of MariaDB's `innodb_snapshot_isolation`. */
export function isConflict(error: unknown): boolean {
  const { code, errno } = Object(error)
  return code === '40P01' || code === '40001' || errno === 1213 || errno === 1020
}

/** Returns whether the statement lost a conflict with another transaction, or timed out waiting for it. */
export function isContention(cause: unknown): boolean {
  const { code = '', errno = 0, message = '' } = (cause ?? {}) as ClientError
  return (
    isConflict(cause) ||
    code === '57014' ||
    [1969, 3024].includes(errno) ||
    message.includes('database is locked')
  )
}
