/**
 * Runs work in a database transaction, and retries it as a whole after a serialization failure, a deadlock or a lock timeout.
 *
 * Guaranteed: at most one attempt commits, because a commit with an unknown outcome is never retried. Not guaranteed: more
 * isolation than the engine provides at that level (docs/guides/transactions/isolation.md), or that the work runs only once.
 */

import { hasErrorCode, messagesOf } from '../../../core/errors/client-error.ts'
import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  DeadlineExceededError,
  InvalidArgumentError,
  isHoldfastError,
  type Refusal,
} from '../../../core/errors/errors.ts'
import { markCrossed, throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import { type Database, type Isolation, isolations } from '../../../core/ports/transaction.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { requireSynchronous } from '../../../core/runtime/sqlite/synchronous-work.ts'
import { runOptionNames } from '../steps/transaction-options.ts'
import { retryConflicts } from './conflict-retry.ts'

export interface TransactionRunnerOptions<Tx> {
  /** `postgres(pool)` of pg, `mysql(pool)`, `mariadb(pool)`, `sqlite(connection)` or `ormDatabase(orm)`. */
  readonly database: Database<Tx>
  /**
   * The SQL isolation level.
   * @defaultValue 'serializable'
   */
  readonly isolation?: Isolation
  /**
   * Attempts before `run` throws `busy`, the first included. 1 to 1_000.
   * @defaultValue 20
   */
  readonly attemptsMax?: number
  /**
   * Time limit of all attempts together. After it the running statement is cancelled and the locks are released. 1 to 86_400_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
}

export interface TransactionAttempt {
  /** The number of this attempt, from 1. */
  readonly attempt: number
  /** Starts the hook once, if this attempt commits. A crash can lose it: what must happen goes into an outbox. */
  afterCommit(hook: () => unknown): void
}

type Work<Tx, Result> = (
  tx: Tx,
  attempt: TransactionAttempt,
) => Result | Refusal | Promise<Result | Refusal>

export interface TransactionRunner<Tx> {
  /**
   * The work must have no effect but on `tx`, and be synchronous on SQLite. An error or a refusal rolls back and is thrown.
   * @throws {StoreBusyError} `attemptsMax` conflicts. @throws {OutcomeUnknownError} the commit got no answer.
   */
  run<Result>(work: Work<Tx, Result>, options?: Waiting): Promise<Result>
}

const names = optionNames<TransactionRunnerOptions<unknown>>(
  { database: true, isolation: true, attemptsMax: true, timeoutMs: true },
  { isolationLevel: 'isolation', attempts: 'attemptsMax', retries: 'attemptsMax' },
)

/**
 * Defines a database transaction that is retried as a whole after a serialization failure, a deadlock or a lock timeout.
 * At most one attempt commits. The work can run several times, so it must change nothing outside `tx`.
 *
 * @example
 * import { postgres } from 'holdfast/drivers/postgres'
 *
 * const withdraw = transaction(node, 'withdraw', { database: postgres(pool), isolation: 'serializable' })
 * await withdraw.run((tx) => tx.query('UPDATE account SET cents = cents - $1 WHERE id = $2', [499, 1]))
 */
export function transaction<Tx>(
  node: HoldfastNode,
  name: string,
  options: TransactionRunnerOptions<Tx>,
): TransactionRunner<Tx> {
  requireNode(node)
  requireText('name of the transaction', name, 100)
  const suffix = `of the transaction "${name}"`
  requireObject(`options ${suffix}`, options, ['database'])
  checkOptionNames(node, `transaction "${name}"`, options, names)
  const { database, isolation = 'serializable', attemptsMax = 20, timeoutMs = 30_000 } = options
  if (typeof database?.session !== 'function') {
    throw new InvalidArgumentError(
      `database ${suffix} is ${shownValue(database)}; expected postgres(pool), mysql(pool), mariadb(pool) or sqlite(connection)`,
    )
  }
  requireOneOf(`isolation ${suffix}`, isolation, isolations)
  requireInteger(`attemptsMax ${suffix}`, attemptsMax, 1, 1_000)
  requireInteger(`timeoutMs ${suffix}`, timeoutMs, 1, 86_400_000)
  const settings = { database, isolation, attemptsMax, timeoutMs }
  return node.part('transaction', name, settings, () =>
    createTransactionRunner(node, name, settings),
  )
}

function createTransactionRunner<Tx>(
  node: HoldfastNode,
  name: string,
  { database, isolation, attemptsMax, timeoutMs }: Required<TransactionRunnerOptions<Tx>>,
): TransactionRunner<Tx> & Part {
  const { timers } = node.runtime
  const calls = trackCalls(node, `transaction "${name}"`)
  const {
    running,
    stopping,
    signal: stopped,
  } = createLifecycle(`transaction "${name}"`, { drain: calls.drain })
  const runSubject = `run() of transaction "${name}"`

  async function runAttempt<Result>(
    work: Work<Tx, Result>,
    attempt: number,
    signal: AbortSignal,
  ): Promise<Result> {
    const hooks: (() => unknown)[] = []
    function afterCommit(hook: () => unknown): void {
      requireFunction('hook', hook)
      hooks.push(hook)
    }
    const result = await database.transaction(
      (tx) => {
        const value = work(tx, { attempt, afterCommit })
        // Not `instanceof`: query builders and other realms have promises of their own.
        const isPending = typeof Object(value).then === 'function'
        return isPending ? Promise.resolve(value).then(throwIfRefusal) : throwIfRefusal(value)
      },
      { isolation, signal },
    )
    // The failure of a hook must not look like that of the transaction.
    for (const hook of hooks) {
      calls
        .run(() => Promise.resolve().then(() => hook()))
        .catch((error: unknown) =>
          node.observer.event('afterCommitFailed', { name, ...errorFields(error) }),
        )
    }
    return result as Result
  }

  async function run<Result>(work: Work<Tx, Result>, options?: Waiting): Promise<Result> {
    requireFunction('work', work)
    if (database.dialect === 'sqlite' && !database.allowsAsyncWork) requireSynchronous(work)
    requireOptions('options', options)
    checkOptionNames(node, runSubject, options, runOptionNames)
    stopping.throwIfAborted()
    const limit = new AbortController()
    const { signal } = limit
    const caller = options?.signal
    const abort = (): void => limit.abort(caller?.reason)
    const timer = timers.schedule(timeoutMs, abort)
    if (caller?.aborted) abort()
    caller?.addEventListener('abort', abort)
    const unlisten = onAbort(stopped, abort)
    try {
      const retry = { name, attemptsMax, signal, isConflict: isSqlConflict }
      return await calls.run(() =>
        retryConflicts(node, retry, (attempt) => runAttempt(work, attempt, signal)),
      )
    } catch (error) {
      const isCancelled = isHoldfastError(error) && error.code === 'cancelled'
      if (!isCancelled || !signal.aborted || caller?.aborted) throw markCrossed(error)
      stopped.throwIfAborted()
      throw new DeadlineExceededError(
        'not-applied',
        `transaction "${name}" did not commit within ${timeoutMs} ms`,
      )
    } finally {
      timer.cancel()
      unlisten()
      caller?.removeEventListener('abort', abort)
    }
  }

  return { ...running, run }
}

/** Serialization failure, deadlock and lock timeout: of Postgres, MySQL, MariaDB, SQLite and Prisma. */
const conflictCodes = /^(40001|40P01|55P03|1020|1213|1205|SQLITE_BUSY.*|P2034)$/

/** Query builders and ORMs wrap the error of the client. */
export function isSqlConflict(error: unknown): boolean {
  if (isHoldfastError(error) && error.outcome === 'unknown') return false
  return hasErrorCode(error, conflictCodes) || messagesOf(error).includes('database is locked')
}
