/**
 * The connection that the user's function gets in a SQLite transaction. Outside a transaction each statement commits by
 * itself, so neither the connection nor a statement prepared on it may run once the transaction is lost.
 */

import { isTransactionGone } from '../../../core/errors/client-error.ts'
import { endedByWorkError } from '../../../core/errors/ended-transaction.ts'
import { ClosedError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { isInTransaction, type SyncSqlite } from '../../../core/runtime/sqlite/sqlite.ts'
import { statementChecks } from '../../../core/runtime/text/statement-checks.ts'
import {
  rolledBackByWork,
  transactionControl,
} from '../../shared/transactions/transaction-control.ts'

export interface GuardedConnection {
  readonly tx: SyncSqlite
  /** @throws {InvalidArgumentError | OutcomeUnknownError} the transaction has ended during the work. */
  requireCommittable(): void
  /** Call it only after the work. */
  isSameTransaction(): boolean
  /** What to throw for an error of the work. */
  mapError(error: unknown): unknown
  end(isCommitted: boolean): void
}

interface Guard {
  run(call: () => unknown): unknown
  rewrite(sql: string): string
}

/** Programs keep prepared statements, so one may run in a later transaction than its own. */
const activeGuards = processWide(
  'guarded-connection.activeGuards',
  () => new WeakMap<SyncSqlite, Guard>(),
)

/** A transaction must be open on the connection. */
export function guardConnection(connection: SyncSqlite): GuardedConnection {
  const control = transactionControl('sqlite')
  let state: 'open' | 'committed' | 'rolled-back' = 'open'
  /** Set once SQLite has rolled the transaction back on an error. Every later call of the work throws it. */
  let lost: InvalidArgumentError | undefined
  const hasEnded = (): boolean => isInTransaction(connection) === false
  // The savepoint ends with its transaction, so it also reveals a COMMIT that a BEGIN follows.
  const setSavepoint = (): void => execute(connection, 'SAVEPOINT holdfast_work')
  /** The cached answer of `isSameTransaction`, which can release the savepoint only once. */
  let isSame: boolean | undefined
  setSavepoint()

  function isSameTransaction(): boolean {
    try {
      if (isSame === undefined) execute(connection, 'RELEASE holdfast_work')
      isSame ??= true
    } catch (error) {
      isSame = !isTransactionGone(error)
    }
    return isSame
  }

  function run(call: () => unknown): unknown {
    if (lost !== undefined) throw lost
    if (hasEnded()) throw endedByWorkError()
    try {
      return call()
    } catch (cause) {
      if (!hasEnded()) throw cause
      const message =
        'the work caught an error that rolled its transaction back; expected it to throw'
      lost = new InvalidArgumentError(message, { cause })
      // Statements that were prepared on the connection itself are then rolled back, too.
      execute(connection, 'BEGIN')
      setSavepoint()
      throw cause
    }
  }
  activeGuards.set(connection, { run, rewrite: control.rewrite })

  /** The statement looks up the guard on each call. With no transaction open, it runs only if its own was committed. */
  function prepare(sql: string, options: unknown[]): object {
    const isControlStatement = control.concerns(sql)
    const prepared: object = Reflect.apply(connection.prepare, connection, [sql, ...options])
    const statement: object = intercept(prepared, (key, call) => {
      const guard = activeGuards.get(connection)
      if (guard === undefined && state !== 'committed') throw endedError()
      const runRewritten = (): unknown => connection.prepare(guard?.rewrite(sql) ?? sql).run()
      const action =
        isControlStatement && ['run', 'get', 'all'].includes(String(key)) ? runRewritten : call
      const result = guard === undefined ? call() : guard.run(action)
      return result === prepared ? statement : result
    })
    return statement
  }

  const tx: SyncSqlite = intercept(connection, (key, call, [sql, ...options]) => {
    if (state !== 'open') throw endedError()
    if (typeof sql !== 'string') return run(call)
    statementChecks.get(tx)?.(sql)
    if (key === 'prepare') return run(() => prepare(sql, options))
    if (key !== 'exec') return run(call)
    return run(() => Reflect.get(connection, key).call(connection, control.rewrite(sql)))
  })

  return {
    tx,
    requireCommittable() {
      if (!isSameTransaction()) throw endedByWorkError()
      if (lost !== undefined) throw lost
      if (control.isRolledBack) throw rolledBackByWork()
    },
    isSameTransaction,
    mapError: (error) => (isSameTransaction() ? error : endedByWorkError(error)),
    end(isCommitted) {
      if (state !== 'open') return
      state = isCommitted ? 'committed' : 'rolled-back'
      activeGuards.delete(connection)
    },
  }
}

const execute = (connection: SyncSqlite, sql: string): void => void connection.prepare(sql).run()

const endedError = (): ClosedError => new ClosedError('the transaction has ended')

function intercept<Target extends object>(
  target: Target,
  around: (key: PropertyKey, call: () => unknown, values: unknown[]) => unknown,
): Target {
  return new Proxy(target, {
    get(_, key) {
      const member: unknown = Reflect.get(target, key)
      if (typeof member !== 'function' || key === 'constructor') return member
      return (...values: unknown[]): unknown =>
        around(key, () => Reflect.apply(member, target, values), values)
    },
  })
}
