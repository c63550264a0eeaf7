/**
 * A `Database` whose transactions are those of the user's ORM. The ORM begins, commits and rolls back; this adds what
 * `Database` promises beyond that: outcomes, refusals and cancellation.
 *
 * `transact` calls the ORM, and the ORM calls `runWork`. ORMs wrap and replace errors, so the two share a `Progress`, and the
 * ORM's own error counts only at the begin and the commit. `runWork` returns to commit, and throws `RollBack` for every other
 * end.
 */

import {
  hasErrorCode,
  isMysqlRollback,
  isTransactionGone,
  messagesOf,
} from '../../../errors/client-error.ts'
import { errorMessage } from '../../../errors/describe-error.ts'
import { endedByWorkError, isEndedByWork } from '../../../errors/ended-transaction.ts'
import {
  CancelledError,
  CapabilityMissingError,
  InvalidArgumentError,
  isRefusal,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../errors/errors.ts'
import { requireFunction, requireOneOf, requireOptions } from '../../../options/arguments.ts'
import { type MigrateOption, migrateOption } from '../../../options/migrate-option.ts'
import { optionNames, requireKnownOptions } from '../../../options/option-names.ts'
import type { Driver } from '../../../ports/driver.ts'
import {
  type Database,
  type DatabaseTransactionOptions,
  isolations,
  type PartAnswer,
  type PartStatement,
} from '../../../ports/transaction.ts'
import { type CommitWatch, watchCommits } from '../../../runtime/lifecycle/commit-watch.ts'
import { type RefusalMarker, watchRefusals } from '../../../runtime/lifecycle/refusal-markers.ts'
import { topicSubscribers } from '../../../runtime/notifier.ts'
import { requireSchemaName } from '../../../runtime/text/sql-schema-names.ts'
import { isAutocommitError } from '../mysql2.ts'
import { postgresProbe } from '../open-check.ts'
import type { RunsAlone } from '../run-alone.ts'
import type { AsyncRunner } from '../runner.ts'
import { statementRunner } from '../statement-runner.ts'
import { ormStore } from './orm-store.ts'
import { clientOf, type OrmTransactions, ormTransactions } from './orm-transactions.ts'
import { isNotPreparable } from './prisma.ts'

/** What the ORM passes to the callback of its transactions. */
export type OrmTransaction<Orm> = Orm extends { $executeRawUnsafe: unknown }
  ? Omit<Orm, '$connect' | '$disconnect' | '$on' | '$use' | '$extends'>
  : Orm extends { transactional: unknown }
    ? Orm
    : Orm extends { createQueryRunner: unknown; readonly manager: infer Manager }
      ? Manager
      : Orm extends { transactionProvider(): () => Promise<infer Trx> }
        ? Trx
        : Orm extends {
              selectFrom: unknown
              transaction(): { execute(work: (tx: infer Tx) => never): unknown }
            }
          ? Tx
          : Orm extends { getDialect: unknown; transaction(): Promise<infer Tx> }
            ? Tx
            : Orm extends { transaction(work: (tx: infer Tx) => never): unknown }
              ? Tx
              : never

export interface OrmDatabaseOptions extends MigrateOption {
  /**
   * The Postgres schema of the tables that Holdfast creates in this database, as in `postgres(pool, { schema })`.
   * @defaultValue the `search_path`
   */
  readonly schema?: string
}

const names = optionNames<OrmDatabaseOptions>({ schema: true, migrate: true })

/**
 * Lets Holdfast open transactions with your ORM, so the work of `transaction()`, `flow.transaction` or a projection gets
 * the ORM's own transaction object. On SQLite it is also the node's `database`.
 *
 * @param orm a client of Prisma, a `DataSource` of TypeORM, `orm.em` of MikroORM, or an instance of Knex, Sequelize, Kysely
 * or Drizzle.
 * @example
 * import { Kysely, PostgresDialect } from 'kysely'
 *
 * const db = new Kysely<{ account: { cents: number } }>({ dialect: new PostgresDialect({ pool }) })
 * const reset = transaction(node, 'reset', { database: ormDatabase(db), isolation: 'serializable' })
 * await reset.run((trx) => trx.updateTable('account').set({ cents: 0 }).execute())
 */
export function ormDatabase<Orm extends object>(
  orm: Orm,
  options?: OrmDatabaseOptions,
): Database<OrmTransaction<Orm>> & Driver<'database'>
export function ormDatabase(
  orm: object,
  options: OrmDatabaseOptions = {},
): Database<unknown> & Driver<'database'> {
  requireOptions('options of ormDatabase()', options)
  requireKnownOptions('ormDatabase()', options, names)
  const { schema } = options
  requireSchemaName(schema)
  const transactions = ormTransactions(orm)
  const { dialect } = transactions
  const topics = topicSubscribers()
  const database: Database<unknown> & Driver<'database'> & RunsAlone = {
    name: dialect,
    offers: { database: true },
    open: async ({ runtime: { timers } }) => ormStore({ orm, database, topics, timers }),
    dialect,
    allowsAsyncWork: true,
    migrate: migrateOption(options),
    ...(schema !== undefined && { schema }),
    async transaction(work, settings = {}) {
      requireFunction('work', work)
      requireOptions('options', settings)
      const { isolation, ...others } = settings
      if (isolation !== undefined) requireOneOf('isolation', isolation, isolations)
      if (others.readOnly && dialect === 'mysql')
        throw unsupportedError('a read-only transaction on MySQL')
      return transact(transactions, work, dialect === 'sqlite' ? others : settings)
    },
    session: () => Promise.reject(unsupportedError('a connection outside a transaction')),
    runAlone: (statement) => inOwnTransaction(transactions, statement),
  }
  return database
}

async function inOwnTransaction(
  orm: OrmTransactions,
  statement: PartStatement,
): Promise<PartAnswer['rows']> {
  let rows: PartAnswer['rows'] = []
  await orm.run(async (tx) => {
    try {
      rows = (await statementRunner(tx).run(statement)).rows
    } catch (error) {
      // DDL on MySQL commits the transaction around it.
      if (!isAutocommitError(error)) throw error
    }
  }, {})
  return rows
}

const unsupportedError = (what: string): CapabilityMissingError =>
  new CapabilityMissingError(
    `this feature needs ${what}, which ormDatabase() cannot give; expected the driver of the database, such as postgres(pool)`,
  )

/** Thrown through the ORM to make it roll back. */
class RollBack extends Error {}

interface Progress<Result> {
  phase: 'begin' | 'work' | 'commit'
  /** Set once the work has ended. The ORM may replace the error by that of a failed rollback. */
  end?: { readonly result: Result } | { readonly error: unknown }
  /** What a refusal must leave in the database. The rollback would erase it, so it is written in a second transaction. */
  refusalMarkers: readonly RefusalMarker[]
  /** On Postgres: notices a COMMIT or ROLLBACK that the work has sent itself. */
  commits?: CommitWatch
}

async function transact<Result>(
  orm: OrmTransactions,
  work: (tx: object) => Result | Promise<Result>,
  options: DatabaseTransactionOptions,
): Promise<Result> {
  const { signal } = options
  const progress: Progress<Result> = { phase: 'begin', refusalMarkers: [] }
  const runTransaction = async (): Promise<void> => {
    try {
      await orm.run((tx) => runWork(orm, tx, work, options, progress), options)
    } catch (cause) {
      if (progress.phase === 'commit') throw commitError(cause)
      if (progress.end !== undefined) return
      throw new UnavailableError(`the transaction did not begin: ${errorMessage(cause)}`, { cause })
    }
    // Knex resolves as soon as the work calls `trx.commit()`.
    if (progress.phase === 'work') throw endedByWorkError()
  }
  await unlessAborted(signal, runTransaction, () => {
    if (progress.phase === 'commit')
      return new OutcomeUnknownError('aborted during its commit, which may have happened')
    return progress.commits?.hasEnded() ? endedByWorkError(signal?.reason) : cancelledError(signal)
  })
  const { end = { error: cancelledError(signal) }, refusalMarkers } = progress
  if (refusalMarkers.length > 0) {
    const writeRefusals = async (tx: object): Promise<void> => {
      for (const marker of refusalMarkers) await marker.write(tx)
    }
    const isolation = orm.dialect === 'sqlite' ? {} : ({ isolation: 'read committed' } as const)
    await transact(orm, writeRefusals, { ...isolation, ...(signal && { signal }) })
  }
  if ('error' in end) throw end.error
  return end.result
}

async function runWork<Result>(
  orm: OrmTransactions,
  tx: object,
  work: (tx: object) => Result | Promise<Result>,
  { signal, readOnly }: DatabaseTransactionOptions,
  progress: Progress<Result>,
): Promise<void> {
  const refusals = watchRefusals(tx)
  try {
    const runner = statementRunner(tx) as AsyncRunner
    const check = await beginChecks(runner, readOnly)
    // The check may run only once, because it releases a savepoint.
    let checkResult: Promise<unknown> | undefined
    if (orm.dialect === 'postgres') progress.commits = watchCommits(await clientOf(tx))
    progress.phase = 'work'
    const callWork = async (): Promise<Result> => work(tx)
    try {
      if (signal?.aborted) throw cancelledError(signal)
      const limit = orm.refusesLateStatements ? signal : undefined
      const result = await unlessAborted(limit, callWork, () => cancelledError(signal))
      progress.end = { result }
      if (!isRefusal(result)) {
        await runner.unitOfWork?.flush()
        checkResult = check()
        await checkResult
        if (progress.commits?.hasEnded()) throw endedByWorkError()
        if (signal?.aborted) throw cancelledError(signal)
        progress.phase = 'commit'
        return
      }
    } catch (error) {
      progress.end = { error }
    }
    // The work has thrown or refused. That is `not-applied` only if it has not ended the transaction itself.
    const failure = 'error' in progress.end ? progress.end.error : progress.end.result
    // After an abort, the check would wait for the running statement.
    const canCheck = !signal?.aborted && !isMysqlRollback(failure)
    const isGone = canCheck && (await (checkResult ?? check()).then(() => false, isEndedByWork))
    if (isGone || progress.commits?.hasEnded()) progress.end = { error: endedByWorkError(failure) }
    else if (isRefusal(failure)) {
      await refusals.claim(tx)
      progress.refusalMarkers = refusals.markers
    }
    throw new RollBack()
  } finally {
    progress.commits?.stop()
    refusals.end()
  }
}

/**
 * After an error that the work caught, Postgres answers COMMIT with a rollback, and MySQL may have ended the transaction.
 * No ORM reports either. @returns the check to run once, before the commit or rollback.
 */
async function beginChecks(
  { dialect, run }: AsyncRunner,
  readOnly: boolean | undefined,
): Promise<() => Promise<unknown>> {
  const execute = (text: string): Promise<unknown> => run({ text, values: [] })
  const throwCheckError = (cause: unknown): never => {
    if (hasErrorCode(cause, /^25P02$/)) {
      throw new InvalidArgumentError(
        'the work caught an error that rolled its transaction back; expected it to throw',
        { cause },
      )
    }
    if (isTransactionGone(cause)) throw endedByWorkError(cause)
    throw new UnavailableError(`nothing was committed: ${errorMessage(cause)}`, { cause })
  }
  if (dialect === 'postgres') {
    if (readOnly) await execute('SET TRANSACTION READ ONLY')
    return () => execute(postgresProbe).catch(throwCheckError)
  }
  try {
    await execute('SAVEPOINT holdfast')
  } catch (error) {
    if (!isNotPreparable(error)) throw error
    // MySQL refuses this statement inside a transaction.
    return () =>
      execute('SET TRANSACTION READ WRITE').then(
        () => Promise.reject(endedByWorkError()),
        (cause) => hasErrorCode(cause, /^1568$/) || throwCheckError(cause),
      )
  }
  return () =>
    execute('RELEASE SAVEPOINT holdfast').catch(async (cause) => {
      // If its ROLLBACK fails, TypeORM nests all later transactions in this one, and may never commit them.
      // BEGIN fails if the work has opened another transaction. The caller gets `cause` in either case.
      if (messagesOf(cause).includes('no such savepoint')) await execute('BEGIN').catch(() => {})
      throwCheckError(cause)
    })
}

/** A serialization failure, a deadlock or a deferred constraint, in the codes of the databases and of Prisma. */
const rollbackCodes = /^(40001|40P01|23...|1213|SQLITE_(BUSY|CONSTRAINT).*|P2034|P200[23])$/

function commitError(cause: unknown): Error {
  const message = errorMessage(cause)
  if (hasErrorCode(cause, rollbackCodes) || message.includes('on an expired transaction')) {
    return new UnavailableError(`nothing was committed: ${message}`, { cause })
  }
  return new OutcomeUnknownError(`the commit failed, but may have happened: ${message}`, { cause })
}

const cancelledError = (signal: AbortSignal | undefined): CancelledError =>
  new CancelledError('aborted before its commit', { cause: signal?.reason })

function unlessAborted<Value>(
  signal: AbortSignal | undefined,
  work: () => Promise<Value>,
  error: () => Error,
): Promise<Value> {
  if (signal === undefined) return work()
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(error())
    if (signal.aborted) return abort()
    signal.addEventListener('abort', abort, { once: true })
    work()
      .finally(() => signal.removeEventListener('abort', abort))
      .then(resolve, reject)
  })
}
