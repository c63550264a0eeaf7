/**
 * Locks leased rows in the user's transaction. If a former holder's transaction has the row, its session is ended, which
 * rolls it back. Any other blocker is reported and awaited. A row that is free costs no additional round trip.
 */
import { messagesOf } from '../../errors/client-error.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type {
  Joined,
  PartAnswer,
  PartStatement,
  SqlDialect,
  Transaction,
  TransactionPart,
} from '../../ports/transaction.ts'
import { join } from '../join/join.ts'
import type { StatementRunner } from '../join/runner.ts'
import { statementRunner } from '../join/statement-runner.ts'
import { surviveTermination } from './connections.ts'
import { watchOnMysql } from './mysql.ts'
import { lockOnPostgres, waitForGate } from './postgres.ts'
import { RowWait } from './row-wait.ts'
import type { LeasedRow, LeasedStatement } from './types.ts'

/** Marks the statement that locks the row, for `joinLeased`. */
export const locking = (
  row: LeasedRow | undefined,
  statement: PartStatement,
): PartStatement | LeasedStatement => (row === undefined ? statement : { ...statement, row })

const isLeased = (statement: PartStatement): statement is LeasedStatement => 'row' in statement

/** As `join`, for a part that has statements of `locking`. */
export function joinLeased<Tx extends Transaction, Result>(
  tx: Tx,
  createPart: (dialect: SqlDialect) => TransactionPart<Result>,
  schema: string | undefined,
): Joined<Tx, Result> {
  return join({ holdfastRunner: () => leasedRunner(tx, schema) }, createPart, schema) as Joined<
    Tx,
    Result
  >
}

/** Runs a statement by itself, once no other transaction has the row. On Postgres that takes one more round trip. */
export async function runWhenFree(
  store: DatabaseStore,
  row: LeasedRow,
  statement: PartStatement,
): Promise<PartAnswer> {
  if (store.dialect === 'mysql') return watchOnMysql(undefined, row, store.run(statement))
  if (store.dialect === 'postgres') await waitForGate((sent) => store.run(sent), row, store.schema)
  return store.run(statement)
}

export const databaseOf = async (node: HoldfastNode): Promise<DatabaseStore | undefined> =>
  node.hasEngine('database') ? node.port('database') : undefined

function leasedRunner(tx: Transaction, schema: string | undefined): StatementRunner {
  const runner = statementRunner(tx)
  if (runner.sync) {
    const run = (statement: PartStatement) => {
      try {
        return runner.run(statement)
      } catch (error) {
        return reportBusy(statement, error)
      }
    }
    return { ...runner, run }
  }
  async function run(statement: PartStatement) {
    const send = async (sent: PartStatement) => runner.run(sent)
    if (!isLeased(statement)) return send(statement)
    if (runner.dialect === 'sqlite')
      return send(statement).catch((error: unknown) => reportBusy(statement, error))
    surviveTermination(tx)
    return runner.dialect === 'postgres'
      ? lockOnPostgres(tx, send, statement, schema)
      : watchOnMysql(tx, statement.row, send(statement))
  }
  return { ...runner, run }
}

/** Rethrows the error unchanged, because retry loops recognise it. */
function reportBusy(statement: PartStatement, error: unknown): never {
  if (isLeased(statement) && messagesOf(error).includes('database is locked')) {
    new RowWait(statement.row).report(
      'another writer of the SQLite file',
      'SQLite cannot end its transaction, so end its process if that is frozen',
    )
  }
  throw error
}
