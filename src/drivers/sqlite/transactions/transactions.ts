/**
 * Transactions on the user's own connection. Each begins, runs and ends synchronously.
 */

import { CancelledError, isRefusal, StoreBusyError } from '../../../core/errors/errors.ts'
import { requireFunction, requireOptions } from '../../../core/options/arguments.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { watchRefusals } from '../../../core/runtime/lifecycle/refusal-markers.ts'
import { isInTransaction, runSync, type SyncSqlite } from '../../../core/runtime/sqlite/sqlite.ts'
import {
  notSynchronousError,
  requireSynchronous,
} from '../../../core/runtime/sqlite/synchronous-work.ts'
import { guardConnection } from './guarded-connection.ts'

export function sqliteTransactions(connection: SyncSqlite): Database<SyncSqlite> {
  const runNow = (text: string, ...values: (string | number)[]) =>
    runSync(connection, { text, values }).rows
  function rollBack(): void {
    if (isInTransaction(connection) !== false) runNow('ROLLBACK')
  }
  function transact<Result>(work: (tx: SyncSqlite) => Result | Promise<Result>): Result {
    runNow('BEGIN IMMEDIATE')
    const { tx, ...guard } = guardConnection(connection)
    const refusals = watchRefusals(tx, connection)
    function writeRefusals(): void {
      if (refusals.markers.length === 0) return
      transact((newTx) => {
        for (const record of refusals.markers) record.write(newTx)
      })
    }
    let result: Result
    try {
      const returned = work(tx)
      // An async function is not allowed. Its next statement will be refused, and the caller gets this error instead.
      if (catchRejection(returned, () => {})) throw notSynchronousError()
      result = returned as Result
      if (!isRefusal(result)) {
        guard.requireCommittable()
        runNow('COMMIT')
        guard.end(true)
        return result
      }
      if (!guard.isSameTransaction()) guard.requireCommittable()
      refusals.claimNow(connection)
    } catch (cause) {
      const error = guard.mapError(cause)
      if (isRefusal(error)) refusals.claimNow(connection)
      rollBack()
      guard.end(false)
      if (isRefusal(error)) writeRefusals()
      throw error
    } finally {
      refusals.end()
      guard.end(false)
    }
    rollBack()
    writeRefusals()
    return result
  }
  return {
    dialect: 'sqlite',
    session: async () => ({
      tx: connection,
      ask: async (...statement) => runNow(...statement),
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
