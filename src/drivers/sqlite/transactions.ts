/**
 * Transactions on a connection that the user has open. Each begins, works and ends in one turn of the event loop.
 */
import { CancelledError, InvalidArgumentError, StoreBusyError } from '../../errors.ts'
import { requireFunction, requireOptions } from '../../ports/arguments.ts'
import type { Database } from '../../ports/transaction.ts'
import { isInTransaction, runSync, type SyncSqlite } from '../../runtime/sqlite/sqlite.ts'
import { revocable } from '../shared/transactions/revocable.ts'

export function sqliteTransactions(connection: SyncSqlite): Database<SyncSqlite> {
  const now = (text: string, ...values: (string | number)[]) =>
    runSync(connection, { text, values }).rows
  function rollBack(): void {
    if (isInTransaction(connection) !== false) now('ROLLBACK')
  }
  return {
    dialect: 'sqlite',
    session: async () => ({
      tx: connection,
      ask: async (...statement) => now(...statement),
      release() {},
    }),
    async transaction(work, options) {
      requireFunction('work', work)
      requireOptions('options', options)
      if (options?.signal?.aborted) throw new CancelledError('aborted before it began')
      if (isInTransaction(connection))
        throw new StoreBusyError('the database is locked: a transaction is open on this connection')
      const { tx, revoke } = revocable(connection)
      now('BEGIN IMMEDIATE')
      try {
        const result = work(tx)
        if (result instanceof Promise) {
          result.catch(() => {}) // its next statement is refused
          throw new InvalidArgumentError(
            'the work returned a promise; expected synchronous work on SQLite',
          )
        }
        now('COMMIT')
        return result
      } catch (error) {
        rollBack()
        throw error
      } finally {
        revoke()
      }
    },
  }
}
