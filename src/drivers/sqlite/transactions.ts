/**
 * Transactions on a connection that the user has open. Each begins, works and ends in one turn of the event loop.
 */
import { CancelledError, InvalidArgumentError, isRefusal, StoreBusyError } from '../../errors.ts'
import { requireFunction, requireOptions } from '../../ports/arguments.ts'
import type { Database } from '../../ports/transaction.ts'
import { watchRefusals } from '../../runtime/lifecycle/refusal-notes.ts'
import { isInTransaction, runSync, type SyncSqlite } from '../../runtime/sqlite/sqlite.ts'
import { revocable } from '../shared/transactions/revocable.ts'

export function sqliteTransactions(connection: SyncSqlite): Database<SyncSqlite> {
  const now = (text: string, ...values: (string | number)[]) =>
    runSync(connection, { text, values }).rows
  function rollBack(): void {
    if (isInTransaction(connection) !== false) now('ROLLBACK')
  }
  function transact<Result>(work: (tx: SyncSqlite) => Result | Promise<Result>): Result {
    const { tx, revoke } = revocable(connection)
    now('BEGIN IMMEDIATE')
    const refusals = watchRefusals(tx, connection)
    function keepNotes(): void {
      if (refusals.notes.length === 0) return
      transact((own) => {
        for (const note of refusals.notes) note(own)
      })
    }
    let result: Result
    try {
      const answer = work(tx)
      if (answer instanceof Promise) {
        answer.catch(() => {}) // its next statement is refused
        throw new InvalidArgumentError(
          'the work returned a promise; expected synchronous work on SQLite',
        )
      }
      result = answer
      if (!refusals.rollsBack(result)) {
        now('COMMIT')
        return result
      }
    } catch (error) {
      rollBack()
      if (isRefusal(error)) keepNotes()
      throw error
    } finally {
      refusals.end()
      revoke()
    }
    rollBack()
    keepNotes()
    return result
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
      return transact(work)
    },
  }
}
