/**
 * Runs a `TransactionPart`, a generator of statements, inside the user's open transaction.
 *
 * The statements commit and roll back with the user's own. Nothing is retried here: client errors pass through unchanged, so
 * that a retry loop around the transaction can recognise them. Above READ COMMITTED, Postgres fails a concurrent duplicate
 * with 40001, and MariaDB may report a deadlock (1213) at any level; the whole transaction must then run again. On SQLite use
 * BEGIN IMMEDIATE, or a transaction that has read may fail with SQLITE_BUSY at its first write.
 */

import { hasErrorCode, messagesOf } from '../../errors/client-error.ts'
import { describeError } from '../../errors/describe-error.ts'
import { ConfigurationError } from '../../errors/errors.ts'
import type {
  Joined,
  PartAnswer,
  PartStatement,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../ports/transaction.ts'
import { readsCatalog, readWholeCatalog } from '../../runtime/text/catalog-reads.ts'
import { locksOwnRows, withoutSnapshotCheck } from '../../runtime/text/snapshot-check.ts'
import { inSchema } from '../../runtime/text/sql-schema-names.ts'
import type { AsyncRunner, StatementRunner } from './runner.ts'
import { statementRunner } from './statement-runner.ts'

/**
 * Runs a generator of statements in the transaction. It returns a promise only if the client is asynchronous.
 * @param schema the Postgres schema of the `holdfast_` tables, usually `node.databaseSchema`. Default: the `search_path`.
 * @throws {InvalidArgumentError} `tx` is not an open transaction of a supported client. Nothing was written.
 * @throws {ConfigurationError} one of Holdfast's tables is missing.
 */
export function join<Tx extends Transaction, Result>(
  tx: Tx,
  createPart: (dialect: SqlDialect) => TransactionPart<Result>,
  schema?: string,
): Joined<Tx, Result>
export function join<Result>(
  tx: Transaction,
  createPart: (dialect: SqlDialect) => TransactionPart<Result>,
  schema?: string,
): Result | Promise<Result> {
  return runPart(statementRunner(tx), createPart, schema, tx)
}

/** As `join`, for several parts in a row: the runner checks only once that the transaction is open. */
export function runPart<Result>(
  runner: StatementRunner,
  createPart: (dialect: SqlDialect) => TransactionPart<Result>,
  schema?: string,
  tx?: Transaction,
): Result | Promise<Result> {
  const part = createPart(runner.dialect)
  if (!runner.sync)
    return runAsync(part, runner, runner.dialect === 'postgres' ? schema : undefined, tx)
  try {
    let step = part.next()
    while (!step.done) step = part.next(runner.run(step.value))
    return step.value
  } catch (error) {
    throw withMissingTable(error, runner.dialect)
  }
}

async function runAsync<Result>(
  part: TransactionPart<Result>,
  runner: AsyncRunner,
  schema: string | undefined,
  tx: Transaction | undefined,
): Promise<Result> {
  const qualify = (statement: PartStatement): PartStatement =>
    schema === undefined ? statement : { ...statement, text: inSchema(statement.text, schema) }
  try {
    // Statements must run in program order: the outbox relies on the row lock of an earlier update.
    if (runner.unitOfWork !== undefined) await runner.unitOfWork.flush()
    let step = part.next()
    while (!step.done) step = part.next(await runStatement(runner, qualify(step.value), tx))
    return step.value
  } catch (error) {
    throw withMissingTable(error, runner.dialect)
  }
}

function runStatement(
  runner: AsyncRunner,
  statement: PartStatement,
  tx: Transaction | undefined,
): Promise<PartAnswer> {
  if (runner.dialect !== 'mysql') return runner.run(statement)
  if (readsCatalog(statement.text)) {
    const ask = async (text: string) => (await runner.run({ text, values: [] })).rows
    return readWholeCatalog(() => runner.run(statement), ask)
  }
  if (!(statement.readsLatest ?? locksOwnRows(statement.text))) return runner.run(statement)
  return withoutSnapshotCheck(statement.text, {
    // A new runner checks again that the transaction is open.
    run: async (text, isRepeat) =>
      (isRepeat && tx ? statementRunner(tx) : runner).run({ ...statement, text }),
    set: (text) => runner.run({ text, values: [] }),
  })
}

/** SQLite has no code for a missing table, and some ORMs drop the server's. A missing routine has the same remedy. */
const missingTable =
  /relation "(?:[^"]+\.)?holdfast_\w+" does not exist|table '[^']*holdfast_\w+' doesn't exist|no such table: (?:main\.)?holdfast_\w+|(?:function|procedure) \S*holdfast_\w+(?:\([^)]*\))? does not exist/i

/** @returns the database's message, if it says in any language that one of Holdfast's tables is missing. */
function findMissingTableMessage(error: unknown): string | undefined {
  const [english] = missingTable.exec(messagesOf(error)) ?? []
  if (english !== undefined || !hasErrorCode(error, /^(42P01|1146)$/)) return english
  // An ORM's own message may quote the statement, although the missing table is that of a trigger.
  const description = describeError(error)
  const { message } = description.cause ?? description
  return /holdfast_\w/i.test(message) ? message : undefined
}

export const isMissingTable = (error: unknown): boolean =>
  findMissingTableMessage(error) !== undefined

function withMissingTable(error: unknown, dialect: SqlDialect): unknown {
  const message = findMissingTableMessage(error)
  if (message === undefined) return error
  return new ConfigurationError(
    `your database says: ${message}; "npx holdfast tables ${dialect}" prints the tables that it needs, and "npx holdfast migrate URL" creates them`,
    { cause: error },
  )
}
