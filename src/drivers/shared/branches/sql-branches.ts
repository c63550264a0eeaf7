/**
 * Prepared transactions over a pool of connections: what Postgres, MySQL and MariaDB have in common.
 *
 * A branch is one database's part of a two-phase commit. It writes a `committed` marker row as its last statement
 * before it prepares, so the marker exists exactly if the branch has committed. A caller that finds no prepared branch to end
 * inserts a `rolled-back` marker under the same key. Only one of the two can be stored, so the marker decides the
 * outcome, and a branch that is still running can no longer prepare.
 */

import {
  ClosedError,
  type HoldfastError,
  InvalidArgumentError,
  StoreBusyError,
} from '../../../core/errors/errors.ts'
import type {
  Branch,
  BranchId,
  BranchOutcome,
  BranchStore,
} from '../../../core/ports/database-store.ts'
import type { DatabaseSession, SqlDialect } from '../../../core/ports/transaction.ts'
import { requireNoPooler } from '../../../core/primitives/remote-branch/pooler.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { overflowAfterMs } from '../connection/overflow.ts'
import { awaitResponse } from '../response-timeout.ts'
import { revocable } from '../transactions/revocable.ts'
import { createBranchMarkers, insertMarker, type RunSql } from './branch-markers.ts'
import { acquirePoolPermit } from './pool-permits.ts'

export interface BranchEngine<Tx> {
  readonly dialect: SqlDialect
  /** If `false`, the marker table is never created. */
  readonly migrate: boolean
  /** The Postgres schema of the marker table. */
  readonly schema?: string | undefined
  readonly pool: object
  readonly poolSize: number
  connect(): Promise<DatabaseSession<Tx>>
  /** A pool with the same settings, or `undefined` if this one cannot be copied. */
  copyPool(): Promise<(() => Promise<DatabaseSession<Tx>>) | undefined>
  error(cause: unknown): HoldfastError
  check(query: RunSql): Promise<void>
  /** Whether clients may share the server's connections. */
  detectPooler?(session: DatabaseSession<Tx>): Promise<boolean>
  /** What a copy of the database does not inherit, as far as the server can tell. */
  locate(query: RunSql): Promise<string>
  /** Also labels the connection, so that `evict` can find it. */
  begin(query: RunSql, id: BranchId): Promise<unknown>
  /** Removes that label, unless it ends with the transaction. */
  unlabel?(query: RunSql, id: BranchId): Promise<unknown>
  /** Whether a prepared branch leaves its connection, so that any other can end it. It is known after `check`. */
  detaches(): boolean
  prepare(query: RunSql, id: BranchId, lastStatement: string): Promise<unknown>
  /** Rolls back a branch that is not prepared. */
  rollback(query: RunSql, id: BranchId): Promise<unknown>
  commitOnePhase(query: RunSql, id: BranchId): Promise<unknown>
  /** Commits or rolls back a prepared branch. */
  finish(query: RunSql, id: BranchId, outcome: BranchOutcome): Promise<unknown>
  /** Whether this client error means "no such prepared transaction". */
  isAbsent(cause: unknown): boolean
  /** Closes the connection that has this branch open. @returns whether there was one. */
  evict(query: RunSql, id: BranchId): Promise<boolean>
  prepared(query: RunSql): Promise<readonly BranchId[]>
}

const responseTimeoutMs = 5_000
/**
 * A closing connection of MariaDB frees its xid and its label before InnoDB frees its transaction. An `XA COMMIT` or
 * `XA ROLLBACK` in between succeeds without effect, and the rows stay locked until the server restarts. No query shows when
 * that gap is over, so it is given this long.
 */
export const closeMs = 250
/** Postgres refuses every statement after one that failed. */
const abortedTransaction = '25P02'

function caughtByStepError(cause: unknown): InvalidArgumentError {
  const message =
    'the step caught an error that rolled its transaction back; expected it to throw, or to use a savepoint'
  return new InvalidArgumentError(message, { cause })
}

export function sqlBranches<Tx>(runtime: Runtime, engine: BranchEngine<Tx>): BranchStore<Tx> {
  const urgent = { ...engine, connect: withOverflow(runtime, engine) }
  const outside = { ...engine, connect: () => connectOutsidePool(engine) }
  const query: RunSql = async (text, ...values) => {
    const connection = await connect(runtime, urgent)
    return connection
      .ask(inSchema(text, engine.schema), ...values)
      .finally(() => connection.release(true))
  }
  const { dialect, migrate, schema } = engine
  const database = { dialect, migrate, schema, session: urgent.connect }
  const markers = createBranchMarkers(database, query, runtime, () => engine.check(query))
  const identity = openOnce(() => markers.note('identity', runtime.random.id('branch-database')))
  const isBehindPooler = openOnce(detectPooler)

  async function detectPooler(): Promise<boolean> {
    if (engine.detectPooler === undefined) return false
    const connection = await connect(runtime, urgent)
    return engine.detectPooler(connection).finally(() => connection.release(true))
  }

  /** @returns whether it was prepared, and free for this connection to end. */
  async function tryFinish(id: BranchId, outcome: BranchOutcome): Promise<boolean> {
    try {
      await engine.finish(query, id, outcome)
      return true
    } catch (error) {
      if (engine.isAbsent(Object(error).cause)) return false
      throw error
    }
  }

  /** As `tryFinish`, for a branch whose connection has lost its label, and may still be closing. */
  async function tryFinishAfterClose(id: BranchId, outcome: BranchOutcome): Promise<boolean> {
    if (!(await engine.prepared(query)).some(({ key }) => key === id.key)) return false
    await sleep(runtime.timers, closeMs)
    return tryFinish(id, outcome)
  }

  return {
    ...markers,
    prepares: true,
    isBehindPooler,
    // The location is read each time, because an address can come to lead to another server.
    identify: async () => `${await identity()}/${await engine.locate(query)}`,
    async begin(id, isUrgent, waitMs) {
      requireId(id)
      await markers.check()
      // The start checks this too, but not for a database that was down then.
      await requireNoPooler('a two-phase commit', { isBehindPooler })
      const permit = await acquirePoolPermit(runtime, engine, isUrgent)
      const source = permit.isOutsidePool ? outside : engine
      const connection = await connect(runtime, source, () => permit.release(), waitMs)
      try {
        await engine.begin(connection.ask, id)
      } catch (error) {
        connection.release(false)
        throw error
      }
      return createBranch(runtime, engine, connection, id)
    },
    async finish(id, outcome) {
      requireId(id)
      await markers.check()
      // Where a branch is tied to its connection, it must not be ended while that is closing.
      const isEnded = engine.detaches() && (await tryFinish(id, outcome))
      if (!isEnded && (await engine.evict(query, id))) {
        throw new StoreBusyError(
          `a connection still had branch ${id.key}; the server closes it now`,
        )
      }
      const end = engine.detaches() ? tryFinish : tryFinishAfterClose
      const hasEnded = isEnded || (await end(id, outcome))
      // Postgres lists the branches of all schemas, so the marker of this one may be in another.
      if (hasEnded && engine.detaches() && outcome === 'committed') return outcome
      // A committed branch has left its marker. If the branch is preparing right now, this insert waits and then fails.
      return (await markers.note(id.key, 'rolled-back')) as BranchOutcome
    },
    async prepared() {
      await markers.check()
      return engine.prepared(query)
    },
    session: (extras) => (extras === 'bounded' ? urgent.connect : withOverflow(runtime, engine))(),
    async branchOn({ ask }, id) {
      requireId(id)
      await markers.check()
      return {
        id,
        begin: () => engine.begin(ask, id),
        prepare: () => engine.prepare(ask, id, committedMarker(runtime, id)),
        finish: (outcome) => engine.finish(ask, id, outcome).then(() => engine.unlabel?.(ask, id)),
        commitOnePhase: () => engine.commitOnePhase(ask, id),
        rollback: () => engine.rollback(ask, id),
      }
    },
  }
}

/** Each has its own copy of the pool, so that blocked branches cannot use up the one that ends branches. */
async function connectOutsidePool<Tx>(engine: BranchEngine<Tx>): Promise<DatabaseSession<Tx>> {
  const session = await (await engine.copyPool())?.()
  return session ? { ...session, release: () => session.release(false) } : engine.connect()
}

/** Statements that wait for the rows of a prepared branch can fill the pool, so ending the branch must not depend on it. */
function withOverflow<Tx>(
  { timers }: Runtime,
  engine: BranchEngine<Tx>,
): BranchEngine<Tx>['connect'] {
  const copy = openOnce(engine.copyPool)
  return () =>
    new Promise((resolve, reject) => {
      let isServed = false
      function offer(session: DatabaseSession<Tx>): void {
        if (isServed) session.release(true)
        else resolve(session)
        isServed = true
      }
      async function connectExtra(): Promise<void> {
        const extra = await (await copy())?.()
        if (extra !== undefined) offer({ ...extra, release: () => extra.release(false) })
      }
      // If that fails, the caller reports its wait for the pool.
      const timer = timers.schedule(overflowAfterMs, () => void connectExtra().catch(() => {}))
      const fail = (error: unknown): void => {
        isServed = true
        reject(error)
      }
      void engine
        .connect()
        .then(offer, fail)
        .finally(() => timer.cancel())
    })
}

const committedMarker = ({ clock }: Runtime, { key }: BranchId): string =>
  `${insertMarker} ('${key}', 'committed', ${Math.round(clock.wallMs())})`

function createBranch<Tx>(
  runtime: Runtime,
  engine: BranchEngine<Tx>,
  { tx: connection, ask: query, release }: DatabaseSession<Tx>,
  id: BranchId,
): Branch<Tx> {
  const { tx, revoke, requireCommittable, hasEnded, watch, unwatch } = revocable(
    connection as Tx & object,
    engine.dialect,
  )
  watch()
  let isPrepared = false

  async function detach(): Promise<void> {
    // The branch stays prepared if this fails, and closing the connection removes the label too.
    await engine.unlabel?.(query, id).catch(() => release(false))
    release(isPrepared)
  }

  return {
    tx,
    hasEnded,
    async prepare() {
      const markerSql = committedMarker(runtime, id)
      revoke()
      unwatch()
      requireCommittable()
      await engine.prepare(query, id, markerSql).catch((error: Error) => {
        throw Object(error.cause).code === abortedTransaction
          ? caughtByStepError(error.cause)
          : error
      })
      isPrepared = true
    },
    async finish(outcome) {
      revoke()
      unwatch()
      if (isPrepared)
        await engine.finish(query, id, outcome).then(() => engine.unlabel?.(query, id))
      else if (outcome === 'rolled-back') await engine.rollback(query, id)
      else throw new InvalidArgumentError(`branch ${id.key} is not prepared, so it cannot commit`)
      release(true)
    },
    abandon: () => release(false),
    ...(engine.detaches() && { detach }),
  }
}

/** Opens a connection whose statements time out and throw Holdfast errors. Its `release` is idempotent. */
async function connect<Tx>(
  { timers }: Runtime,
  engine: BranchEngine<Tx>,
  onRelease?: () => void,
  waitMs: number = responseTimeoutMs,
): Promise<DatabaseSession<Tx>> {
  const connecting = engine.connect()
  const releaseLate = (): void =>
    void connecting.then((session) => session.release(true)).catch(() => {})
  const inner = await awaitResponse(timers, waitMs, connecting, releaseLate).catch(
    (error: unknown) => {
      onRelease?.()
      throw engine.error(error)
    },
  )
  let isReleased = false
  function release(isClean: boolean): void {
    if (isReleased) return
    isReleased = true
    inner.release(isClean)
    onRelease?.()
  }
  return {
    tx: inner.tx,
    release,
    async ask(text, ...values) {
      if (isReleased) throw new ClosedError('the connection of this branch was closed')
      try {
        return await awaitResponse(timers, responseTimeoutMs, inner.ask(text, ...values), () =>
          release(false),
        )
      } catch (cause) {
        const error = engine.error(cause)
        if (error.outcome === 'unknown') release(false)
        throw error
      }
    },
  }
}

/** Ids are interpolated into SQL, because neither server accepts them as parameters. */
function requireId({ key, label }: BranchId): void {
  if (/^[\w.-]{1,63}$/.test(key) && /^[\w.-]{0,64}$/.test(label)) return
  throw new InvalidArgumentError(
    `branch is "${key}", "${label}"; expected up to 63 and 64 letters, digits, ".", "_" and "-"`,
  )
}
