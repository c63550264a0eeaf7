/**
 * Prepared transactions over a pool of connections: what Postgres and MariaDB have in common.
 */

import {
  ClosedError,
  type HoldfastError,
  InvalidArgumentError,
  StoreBusyError,
} from '../../../errors.ts'
import type { Branch, BranchId, BranchOutcome, BranchStore } from '../../../ports/database-store.ts'
import type { DatabaseSession, SqlDialect } from '../../../ports/transaction.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { inSchema } from '../../../runtime/text/sql-schema-names.ts'
import { answerWithin } from '../answer-within.ts'
import { revocable } from '../transactions/revocable.ts'
import { type Ask, branchNotes, insertNote } from './branch-notes.ts'
import { poolPermit } from './pool-share.ts'

export interface BranchEngine<Tx> {
  readonly dialect: SqlDialect
  /** If `false`, the marker table is never created. */
  readonly migrate: boolean
  /** The Postgres schema of the marker table. */
  readonly schema?: string | undefined
  readonly pool: object
  readonly poolSize: number
  connect(): Promise<DatabaseSession<Tx>>
  error(cause: unknown): HoldfastError
  check(ask: Ask): Promise<void>
  /** Also labels the connection, so that `evict` can find it. */
  begin(ask: Ask, id: BranchId): Promise<unknown>
  prepare(ask: Ask, id: BranchId, lastStatement: string): Promise<unknown>
  /** Rolls back a branch that is not prepared. */
  rollback(ask: Ask, id: BranchId): Promise<unknown>
  /** Commits or rolls back a prepared branch. */
  finish(ask: Ask, id: BranchId, outcome: BranchOutcome): Promise<unknown>
  /** Whether this client error means "no such prepared transaction". */
  isAbsent(cause: unknown): boolean
  /** Closes the connection that has this branch open. @returns whether there was one. */
  evict(ask: Ask, id: BranchId): Promise<boolean>
  prepared(ask: Ask): Promise<readonly BranchId[]>
}

const answerWithinMs = 5_000
/** Postgres refuses every statement after one that failed. */
const abortedTransaction = '25P02'

function caughtByStep(cause: unknown): InvalidArgumentError {
  const message =
    'the step caught an error that rolled its transaction back; expected it to throw, or to use a savepoint'
  return new InvalidArgumentError(message, { cause })
}

export function sqlBranches<Tx>(runtime: Runtime, engine: BranchEngine<Tx>): BranchStore<Tx> {
  const ask: Ask = async (text, ...values) => {
    const connection = await connect(runtime, engine)
    return connection
      .ask(inSchema(text, engine.schema), ...values)
      .finally(() => connection.release(true))
  }
  const { dialect, migrate, schema } = engine
  const database = { dialect, migrate, schema, session: () => engine.connect() }
  const notes = branchNotes(database, ask, runtime, () => engine.check(ask))
  return {
    ...notes,
    prepares: true,
    async begin(id) {
      requireId(id)
      await notes.check()
      const connection = await connect(
        runtime,
        engine,
        await poolPermit(engine.pool, engine.poolSize),
      )
      await engine.begin(connection.ask, id).catch((error: unknown) => {
        connection.release(false)
        throw error
      })
      return branchOn(runtime, engine, connection, id)
    },
    async finish(id, outcome) {
      requireId(id)
      await notes.check()
      if (await engine.evict(ask, id)) {
        throw new StoreBusyError(
          `a connection still had branch ${id.key}; the server closes it now`,
        )
      }
      await engine.finish(ask, id, outcome).catch((error: Error) => {
        if (!engine.isAbsent(error.cause)) throw error
      })
      // A committed branch has left its marker. If the branch is preparing right now, this insert waits and then fails.
      return (await notes.note(id.key, 'rolled-back')) as BranchOutcome
    },
    async prepared() {
      await notes.check()
      return engine.prepared(ask)
    },
  }
}

function branchOn<Tx>(
  { clock }: Runtime,
  engine: BranchEngine<Tx>,
  { tx: connection, ask, release }: DatabaseSession<Tx>,
  id: BranchId,
): Branch<Tx> {
  const { tx, revoke, requireCommittable, hasEnded, watch, unwatch } = revocable(
    connection as Tx & object,
    engine.dialect,
  )
  watch()
  let isPrepared = false
  return {
    tx,
    hasEnded,
    async prepare() {
      const note = `${insertNote} ('${id.key}', 'committed', ${Math.round(clock.wallMs())})`
      revoke()
      unwatch()
      requireCommittable()
      await engine.prepare(ask, id, note).catch((error: Error) => {
        throw Object(error.cause).code === abortedTransaction ? caughtByStep(error.cause) : error
      })
      isPrepared = true
    },
    async finish(outcome) {
      revoke()
      unwatch()
      if (isPrepared) await engine.finish(ask, id, outcome)
      else if (outcome === 'rolled-back') await engine.rollback(ask, id)
      else throw new InvalidArgumentError(`branch ${id.key} is not prepared, so it cannot commit`)
      release(true)
    },
    abandon: () => release(false),
  }
}

/** Opens a connection whose statements time out and throw Holdfast errors. Its `release` is idempotent. */
async function connect<Tx>(
  { timers }: Runtime,
  engine: BranchEngine<Tx>,
  released?: () => void,
): Promise<DatabaseSession<Tx>> {
  const connecting = engine.connect()
  const late = (): void => void connecting.then((one) => one.release(true)).catch(() => {})
  const inner = await answerWithin(timers, answerWithinMs, connecting, late).catch(
    (error: unknown) => {
      released?.()
      throw engine.error(error)
    },
  )
  let isReleased = false
  function release(isClean: boolean): void {
    if (isReleased) return
    isReleased = true
    inner.release(isClean)
    released?.()
  }
  return {
    tx: inner.tx,
    release,
    async ask(text, ...values) {
      if (isReleased) throw new ClosedError('the connection of this branch was closed')
      try {
        return await answerWithin(timers, answerWithinMs, inner.ask(text, ...values), () =>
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
