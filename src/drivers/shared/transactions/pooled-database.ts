/**
 * Transactions on a connection pool, shared by Postgres and MySQL. Only a COMMIT can have an unknown outcome, whether Holdfast
 * or the user's work sends it. A connection that is lost earlier rolls back.
 *
 * `transact` has three phases:
 * 1. It begins, and runs the work on a revocable handle, which stops working when the work ends.
 * 2. If the work throws or returns a refusal, it rolls back. A refusal must be remembered all the same, so its markers
 *    are written again in a transaction of their own.
 * 3. Otherwise it commits. If the COMMIT gets no reply, it asks on another connection what happened.
 *
 * Each path releases the connection once, and closes it if its state is in doubt.
 */

import { isMysqlRollback } from '../../../core/errors/client-error.ts'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { endedByWorkError } from '../../../core/errors/ended-transaction.ts'
import {
  CancelledError,
  type HoldfastError,
  isHoldfastError,
  isRefusal,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { requireFunction, requireOneOf, requireOptions } from '../../../core/options/arguments.ts'
import {
  type Database,
  type DatabaseSession,
  type DatabaseTransactionOptions,
  type Isolation,
  isolations,
} from '../../../core/ports/transaction.ts'
import { watchRefusals } from '../../../core/runtime/lifecycle/refusal-markers.ts'
import { revocable } from './revocable.ts'

type RunSql = DatabaseSession<unknown>['ask']

/** Checks on another connection whether the transaction has committed. It returns `undefined` if that is unknown. */
export type CommitCheck = () => Promise<boolean | undefined>

/** Ends the transaction from another connection, even in the middle of a statement. */
export type Interrupt = () => Promise<unknown>

export interface TransactionEngine<Tx>
  extends Pick<Database<Tx>, 'dialect' | 'session' | 'underlyingClient'> {
  error(cause: unknown): HoldfastError
  begin(query: RunSql, isolation: Isolation | undefined, readOnly: boolean): Promise<unknown>
  /** As `begin`, for a transaction that may be aborted: a server does not notice a closed connection while it runs a statement. */
  beginInterruptible?(
    session: DatabaseSession<Tx>,
    isolation: Isolation | undefined,
    readOnly: boolean,
  ): Promise<Interrupt>
  /** Fails if the server has rolled back already, after an error that the work caught. */
  beforeCommit(query: RunSql): Promise<CommitCheck | undefined>
  /** Called before a rollback, on servers whose replies do not show whether the original transaction is still open. */
  isSameTransaction?(query: RunSql): Promise<boolean>
  /** Whether this error from a COMMIT proves a rollback. */
  isRolledBack(cause: unknown): boolean
  /** Restores the settings that `begin` changed. If it fails, the connection is closed. */
  reset?(query: RunSql, hasFailed: boolean): Promise<unknown>
}

export function pooledDatabase<Tx extends object>(engine: TransactionEngine<Tx>): Database<Tx> {
  return {
    dialect: engine.dialect,
    session: engine.session,
    underlyingClient: engine.underlyingClient,
    async transaction(work, options = {}) {
      requireFunction('work', work)
      requireOptions('options', options)
      if (options.isolation !== undefined) requireOneOf('isolation', options.isolation, isolations)
      return transact(engine, work, options)
    },
  }
}

async function transact<Tx extends object, Result>(
  engine: TransactionEngine<Tx>,
  work: (tx: Tx) => Result | Promise<Result>,
  { isolation, signal, readOnly = false }: DatabaseTransactionOptions,
): Promise<Result> {
  function throwNotApplied(cause: unknown): never {
    const error = isHoldfastError(cause) ? cause : engine.error(cause)
    if (error.outcome !== 'unknown') throw error
    throw new UnavailableError(`nothing was committed: ${errorMessage(error)}`, { cause })
  }
  const connecting = engine.session()
  const session = await unlessAborted(signal, () => connecting).catch((error: unknown) => {
    connecting.then((late) => late.release(true)).catch(() => {})
    return throwNotApplied(error)
  })
  const query: RunSql = (...statement) => unlessAborted(signal, () => session.ask(...statement))
  let isReused = false
  /** Never rejects. On an error it closes the connection, which also rolls back. */
  async function release(last?: 'ROLLBACK'): Promise<void> {
    try {
      if (last !== undefined) await query(last)
      await engine.reset?.(query, last !== undefined)
      session.release(true)
      isReused = true
    } catch {
      session.release(false)
    }
  }

  const { tx, revoke, requireCommittable, ...guard } = revocable(session.tx, engine.dialect)
  let hasBegun = false
  /** @throws {OutcomeUnknownError} the work had ended the transaction, so the rollback has not undone all of it. */
  async function rollBack(cause: unknown): Promise<void> {
    const mayHaveWritten = hasBegun && !readOnly
    const isSame = mayHaveWritten
      ? await engine.isSameTransaction?.(query).catch(() => undefined)
      : true
    const { rollback, hiddenStatements } = guard.seen
    // A transaction that the server has rolled back, as after a deadlock, is gone too, but has committed nothing.
    const wasRolledBack = rollback || isMysqlRollback(cause)
    // If the server cannot tell, any statement that hides others may have committed.
    const wasEnded = isSame === undefined ? hiddenStatements : !isSame && !wasRolledBack
    guard.unwatch()
    await release('ROLLBACK')
    // If the server cannot be reached, it rolls back when the statement ends.
    if (signal?.aborted && !isReused) interrupt?.().catch(() => {})
    if (wasEnded || guard.hasEnded()) throw endedByWorkError(cause)
    if (isRefusal(cause)) await restoreMarkers()
  }
  const refusals = watchRefusals(tx)
  const claimMarkers = (): Promise<void> => unlessAborted(signal, () => refusals.claim(session.tx))
  async function restoreMarkers(): Promise<void> {
    if (refusals.markers.length === 0) return
    const writeMarkers = async (markerTx: Tx): Promise<void> => {
      for (const marker of refusals.markers) await marker.write(markerTx)
    }
    await transact(engine, writeMarkers, { isolation: 'read committed', ...(signal && { signal }) })
  }
  let result: Result
  let isRefused: boolean
  let checkCommit: CommitCheck | undefined
  let interrupt: Interrupt | undefined
  try {
    interrupt = await begin(engine, session, { isolation, readOnly, signal }).catch(throwNotApplied)
    hasBegun = true
    guard.watch()
    result = await unlessAborted(signal, async () => work(tx)).finally(revoke)
    isRefused = isRefusal(result)
    if (isRefused) await claimMarkers()
    else requireCommittable()
    if (!readOnly && !isRefused)
      checkCommit = await engine.beforeCommit(query).catch(throwNotApplied)
  } catch (error) {
    if (isRefusal(error)) await claimMarkers().catch(() => {}) // after an abort, `restoreMarkers` fails too
    await rollBack(error)
    throw error
  } finally {
    refusals.end()
  }
  if (isRefused) {
    await rollBack(result)
    return result
  }
  guard.unwatch()
  try {
    await query('COMMIT')
  } catch (cause) {
    if (engine.isRolledBack(cause)) {
      await release()
      throwNotApplied(cause)
    }
    session.release(false)
    const isCommitted =
      checkCommit && (await unlessAborted(signal, checkCommit).catch(() => undefined))
    if (isCommitted === true) return result
    if (isCommitted === false) throwNotApplied(cause)
    throw new OutcomeUnknownError('the commit got no answer; it may have happened', { cause })
  }
  await release()
  return result
}

async function begin<Tx>(
  { begin: plain, beginInterruptible }: TransactionEngine<Tx>,
  session: DatabaseSession<Tx>,
  options: { isolation: Isolation | undefined; readOnly: boolean; signal: AbortSignal | undefined },
): Promise<Interrupt | undefined> {
  const { isolation, readOnly, signal } = options
  if (signal !== undefined && beginInterruptible !== undefined) {
    return unlessAborted(signal, () => beginInterruptible(session, isolation, readOnly))
  }
  await unlessAborted(signal, () => plain(session.ask, isolation, readOnly))
  return undefined
}

function unlessAborted<Value>(
  signal: AbortSignal | undefined,
  work: () => Promise<Value>,
): Promise<Value> {
  if (signal === undefined) return work()
  return new Promise((resolve, reject) => {
    const abort = (): void =>
      reject(new CancelledError('aborted before its commit', { cause: signal.reason }))
    if (signal.aborted) return abort()
    signal.addEventListener('abort', abort, { once: true })
    work()
      .finally(() => signal.removeEventListener('abort', abort))
      .then(resolve, reject)
  })
}
