/**
 * Joined transactions: runs a part, which is a generator of statements, inside the transaction that the user has open.
 *
 * Promised: the part's statements commit and roll back with the user's own; errors of the client come through as they
 * are, so that a loop around the transaction knows what to repeat. Not promised: any retry. Above READ COMMITTED,
 * Postgres answers a concurrent duplicate with 40001, and MariaDB may find a deadlock (1213) at every level: then the
 * whole transaction must run again. On SQLite begin with BEGIN IMMEDIATE, or a transaction that has read may fail with
 * SQLITE_BUSY when it first writes.
 */
import { describeError } from '../../errors/describe-error.ts'
import { ConfigurationError } from '../../errors.ts'
import type { Joined, SqlDialect, Transaction, TransactionPart } from '../../ports/transaction.ts'
import { statementRunner } from './statement-runner.ts'

/**
 * Runs the part in the transaction: a promise for clients that have them, else the result itself.
 * @throws {InvalidArgumentError} `tx` is no transaction of a client that is known here; nothing was asked.
 * @throws {ConfigurationError} a table of Holdfast is missing.
 */
export function join<Tx extends Transaction, Result>(
  tx: Tx,
  make: (dialect: SqlDialect) => TransactionPart<Result>,
): Joined<Tx, Result>
export function join<Result>(
  tx: Transaction,
  make: (dialect: SqlDialect) => TransactionPart<Result>,
): Result | Promise<Result> {
  const runner = statementRunner(tx)
  const part = make(runner.dialect)
  if (!runner.sync) return runAsync(part, runner)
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
  runner: Extract<ReturnType<typeof statementRunner>, { sync: false }>,
): Promise<Result> {
  try {
    let step = part.next()
    while (!step.done) step = part.next(await runner.run(step.value))
    return step.value
  } catch (error) {
    throw withMissingTable(error, runner.dialect)
  }
}

const missingTable =
  /relation "holdfast_\w+" does not exist|table '[^']*holdfast_\w+' doesn't exist|no such table: holdfast_\w+/i

/** Does this message say that a table of Holdfast is missing? */
export const isMissingTable = (text: string): boolean => missingTable.test(text)

/** Drizzle puts the client's error into `cause`. */
function withMissingTable(error: unknown, dialect: SqlDialect): unknown {
  const found = missingTable.exec(messagesOf(error))
  if (found === null) return error
  const name = dialect === 'mysql' ? 'mariadb' : dialect
  return new ConfigurationError(
    `your database says: ${found[0]}; "npx holdfast tables ${name}" prints the tables that it needs`,
    { cause: error },
  )
}

function messagesOf(error: unknown): string {
  const { message, cause } = describeError(error)
  return `${message} ${cause?.message}`
}
