/**
 * Transactions and single statements in the database of a read model.
 */
import { hasErrorCode } from '../../../../core/errors/client-error.ts'
import { errorText } from '../../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  isHoldfastError,
  StoreBusyError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { Database, Transaction, TransactionPart } from '../../../../core/ports/transaction.ts'
import type { Timers } from '../../../../core/runtime/clock.ts'
import { join } from '../../../../core/sql/join/join.ts'
import { runAlone } from '../../../../core/sql/join/run-alone.ts'
import { type Rows, sql } from './checkpoint-table.ts'

/**
 * A coroutine that yields values or promises and receives their results, so the same code is synchronous on SQLite and
 * asynchronous on a server.
 */
export type Steps<Result> = Generator<unknown, Result, unknown>

export interface Transactions<Tx> {
  /** @param work can call `extend` to restart the time limit of the transaction. */
  transact<Result>(work: (tx: Tx, extend: () => void) => Steps<Result>): Promise<Result>
  joined<Result>(tx: Tx, part: TransactionPart<Result>): Steps<Result>
  /** Runs one part in a transaction of its own. */
  run<Result>(part: () => TransactionPart<Result>): Promise<Result>
  query(text: string, ...values: string[]): Promise<Rows>
}

const transactionMaxMs = 60_000
const mysqlIdleTimeout = '/*M! @@idle_transaction_timeout */ /*!80000 @@wait_timeout */'

/** @param aborted rolls back the current transaction. */
export function createTransactions<Tx>(
  timers: Timers,
  into: Database<Tx>,
  ttlMs: number,
  aborted: AbortSignal,
): Transactions<Tx> {
  function* joined<Result>(tx: Tx, part: TransactionPart<Result>): Steps<Result> {
    return (yield join(tx as Transaction, () => part, into.schema)) as Result
  }

  /** A paused process would keep the lock on the checkpoint, and no other process could take over. */
  function* withIdleTimeout<Result>(tx: Tx, work: (tx: Tx) => Steps<Result>): Steps<Result> {
    const set = (text: string) => joined(tx, statement(`SET ${text}`))
    if (into.dialect === 'postgres')
      yield* set(`LOCAL idle_in_transaction_session_timeout = ${ttlMs}`)
    if (into.dialect !== 'mysql') return yield* work(tx)
    const seconds = Math.ceil(ttlMs / 1_000)
    const restore = `${mysqlIdleTimeout} = @holdfast_idle`
    yield* set(`@holdfast_idle = ${mysqlIdleTimeout}, ${mysqlIdleTimeout} = ${seconds}`)
    let result: Result
    try {
      result = yield* work(tx)
    } catch (error) {
      try {
        yield* set(restore)
      } catch {
        // The caller needs the first error.
      }
      throw error
    }
    yield* set(restore)
    return result
  }

  async function transact<Result>(
    work: (tx: Tx, extend: () => void) => Steps<Result>,
  ): Promise<Result> {
    aborted.throwIfAborted()
    const ended = new AbortController()
    const end = (): void => ended.abort()
    const startTimer = () => timers.schedule(transactionMaxMs, end, { background: true })
    let timer = startTimer()
    function extend(): void {
      timer.cancel()
      timer = startTimer()
    }
    aborted.addEventListener('abort', end)
    try {
      const options = { isolation: 'read committed', signal: ended.signal } as const
      return await into.transaction((tx) => {
        const steps = withIdleTimeout(tx, () => work(tx, extend))
        return runSteps(steps, steps.next())
      }, options)
    } catch (cause) {
      return throwTranslated(cause)
    } finally {
      timer.cancel()
      aborted.removeEventListener('abort', end)
    }
  }

  const run: Transactions<Tx>['run'] = (part) => transact((tx) => joined(tx, part()))
  return {
    transact,
    joined,
    run,
    query: (text, ...values) =>
      // On SQLite a transaction would take the write lock.
      into.dialect === 'sqlite'
        ? runAlone(into, text, ...values).catch(throwTranslated)
        : run(() => statement(text, ...values)),
  }
}

/** A lock timeout or a deadlock. */
const lockCodes = /^(55P03|40P01|1205|1213|SQLITE_(BUSY|LOCKED).*)$/
/** A mistake in a statement, an index that does not fit its column, or an object that depends on a table. */
const mistakeCodes = /^((42|2B)...|1050|1054|1064|1071|1089|1142|1146|1170|1283|3152|3730|3750)$/

/** Errors of the client and of `apply` come before the commit. */
export function throwTranslated(cause: unknown): never {
  if (isHoldfastError(cause)) throw cause
  const message = `the read model was not changed: ${errorText(cause)}`
  if (hasErrorCode(cause, lockCodes)) throw new StoreBusyError(message, { cause })
  if (hasErrorCode(cause, mistakeCodes)) throw new InvalidArgumentError(message, { cause })
  throw new UnavailableError(message, { cause })
}

export const isBusy = (error: unknown): boolean => isHoldfastError(error) && error.code === 'busy'

export const isThenable = (value: unknown): value is PromiseLike<unknown> =>
  typeof (value as PromiseLike<unknown> | undefined)?.then === 'function'

function* statement(text: string, ...values: string[]): TransactionPart<Rows> {
  return (yield sql(text, ...values)).rows
}

function runSteps<Result>(
  steps: Steps<Result>,
  first: IteratorResult<unknown, Result>,
): Result | Promise<Result> {
  for (let step = first; ; step = steps.next(step.value)) {
    if (step.done) return step.value
    if (!isThenable(step.value)) continue
    return Promise.resolve(step.value).then(
      (value) => runSteps(steps, steps.next(value)),
      (error: unknown) => runSteps(steps, steps.throw(error)),
    )
  }
}
