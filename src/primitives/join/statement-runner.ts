/**
 * Client detection: knows the transactions of seven SQL clients by their shape, and puts statements to them.
 *
 * By shape, because two copies of a package have different classes, and because no client should have to be installed.
 * A pool is refused: its statements are not one transaction.
 */
import { shownValue } from '../../ports/arguments.ts'
import { noTransaction, type StatementRunner } from './contract.ts'
import { drizzleRunner, kindsOfDrizzle } from './drizzle.ts'
import { isKysely, kyselyRunner } from './kysely.ts'
import { isMysql2, mysql2Runner } from './mysql2.ts'
import { isPg, isPostgresJs, pgRunner, postgresJsRunner } from './postgres-clients.ts'
import { isSyncSqlite, syncSqliteRunner } from './sync-sqlite.ts'

/** @throws {InvalidArgumentError} it is none of these, or no transaction. */
export function statementRunner(tx: unknown): StatementRunner {
  const isObject = (typeof tx === 'object' && tx !== null) || typeof tx === 'function'
  if (!isObject) throw noTransaction(shownValue(tx))
  // Wrappers first: a wrapper may have methods of what it wraps.
  if (isKysely(tx)) return kyselyRunner(tx)
  const drizzle = kindsOfDrizzle(tx)
  if (drizzle.length > 0) return drizzleRunner(tx, drizzle)
  if (isPostgresJs(tx)) return postgresJsRunner(tx)
  // mysql2 has a `prepare` of its own, which means something else.
  if (isMysql2(tx)) return mysql2Runner(tx)
  if (isPg(tx)) return pgRunner(tx)
  if (isSyncSqlite(tx)) return syncSqliteRunner(tx)
  throw noTransaction(shownValue(tx))
}
