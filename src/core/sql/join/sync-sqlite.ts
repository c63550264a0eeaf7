/**
 * The statement runner for the synchronous clients better-sqlite3 and node:sqlite.
 */
import { isInTransaction, runSync, type SyncSqlite } from '../../runtime/sqlite/sqlite.ts'
import { hasMethods, noTransactionError, type SyncRunner } from './runner.ts'

export function isSyncSqlite(tx: unknown): tx is SyncSqlite {
  return hasMethods(tx, 'prepare', 'exec') && !hasMethods(tx, 'query')
}

export function syncSqliteRunner(database: SyncSqlite): SyncRunner {
  if (!isInTransaction(database)) {
    throw noTransactionError('a database in which no transaction is open')
  }
  return { dialect: 'sqlite', sync: true, run: (statement) => runSync(database, statement) }
}
