/**
 * Transactions on the user's own connection. Each begins, runs and ends synchronously.
 */

import { CancelledError, isRefusal, StoreBusyError } from '../../../errors.ts'
import { requireFunction, requireOptions } from '../../../ports/arguments.ts'
import type { Database } from '../../../ports/transaction.ts'
import { catchRejection } from '../../../runtime/lifecycle/guarded-call.ts'
import { watchRefusals } from '../../../runtime/lifecycle/refusal-markers.ts'
import { isInTransaction, runSync, type SyncSqlite } from '../../../runtime/sqlite/sqlite.ts'
import {
  notSynchronousError,
  requireSynchronous,
} from '../../../runtime/sqlite/synchronous-work.ts'
import { guardedConnection } from './guarded-connection.ts'

export function sqliteTransactions(connection: SyncSqlite): Database<SyncSqlite> {
  const now = (text: string, ...values: (string | number)[]) =>
    runSync(connection, { text, values }).rows
  function rollBack(): void {
    if (isInTransaction(connection) !== false) now('ROLLBACK')
  }
  function transact<Result>(work: (tx: SyncSqlite) => Result | Promise<Result>): Result {
    now('BEGIN IMMEDIATE')
    const { tx, ...guard } = guardedConnection(connection)
    const refusals = watchRefusals(tx, connection)
    function keepNotes(): void {
      if (refusals.markers.length === 0) return
      transact((own) => {
        for (const note of refusals.markers) note.write(own)
      })
    }
    let result: Result
    try {
      const answer = work(tx)
      // An async function is not allowed. Its next statement will be refused, and the caller gets this error instead.
      if (catchRejection(answer, () => {})) throw notSynchronousError()
      result = answer as Result
      if (!isRefusal(result)) {
        guard.requireCommittable()
        now('COMMIT')
        guard.end(true)
        return result
      }
      if (!guard.isSameTransaction()) guard.requireCommittable()
      refusals.claimNow(connection)
    } catch (cause) {
      const error = guard.failure(cause)
      if (isRefusal(error)) refusals.claimNow(connection)
      rollBack()
      guard.end(false)
      if (isRefusal(error)) keepNotes()
      throw error
    } finally {
      refusals.end()
      guard.end(false)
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
      requireSynchronous(work)
      if (options?.signal?.aborted) throw new CancelledError('aborted before it began')
      if (isInTransaction(connection))
        throw new StoreBusyError('the database is locked: a transaction is open on this connection')
      return transact(work)
    },
  }
}
