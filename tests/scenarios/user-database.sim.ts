/**
 * A test fixture: the user's own SQLite database in memory, on one synchronous connection.
 */
import { DatabaseSync } from 'node:sqlite'
import type { SyncTransaction } from '../../src/core/ports/transaction.ts'

export interface UserDatabase extends SyncTransaction {
  exec(text: string): void
  prepare(text: string): { all(...values: never[]): Record<string, unknown>[] }
  readonly isTransaction: boolean
  /** How many statements were prepared. */
  readonly asked: number
  /** Commits, or rolls back if the work throws. */
  transact<Result>(work: (tx: SyncTransaction) => Result): Result
}

/** @param tables statements to begin with. */
export function userDatabase(...tables: readonly string[]): UserDatabase {
  const connection = new DatabaseSync(':memory:') as unknown as UserDatabase
  for (const table of tables) connection.exec(table)
  let requestCount = 0
  const database: UserDatabase = {
    exec: (text) => connection.exec(text),
    prepare(text) {
      requestCount += 1
      return connection.prepare(text)
    },
    get isTransaction() {
      return connection.isTransaction
    },
    get asked() {
      return requestCount
    },
    transact(work) {
      connection.exec('BEGIN IMMEDIATE')
      try {
        const result = work(database)
        connection.exec('COMMIT')
        return result
      } catch (error) {
        connection.exec('ROLLBACK')
        throw error
      }
    },
  }
  return database
}
