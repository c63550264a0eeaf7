/**
 * The databases as one statement sees them. Outside a transaction, each write gets a transaction of its own.
 */

import { ClosedError } from '../../../../core/errors/errors.ts'
import { isConflict, type Shard } from '../../database/shard.ts'
import { guardSettings } from '../../guard/settings.ts'
import type { Router } from '../../map/router.ts'
import type { CanonicalKey } from '../../map/shard-key.ts'
import { readShards } from '../../reads/read-shards.ts'
import { isTableRebuilt } from '../../reads/rebuilt-tables.ts'
import { repeatRead } from '../../reads/repeat-read.ts'
import { queryWithSettings, withSettings } from '../../sql/pool/settings.ts'
import type { Send, SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { commit } from '../commit/commit.ts'
import type { PoolContext } from '../context.ts'
import { yieldingToMigrations } from '../deadlocks.ts'
import { databaseError, isConnectionLost, lostError } from '../errors.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import { rollsBackWhole } from '../rollback-check.ts'
import type { StatementFacts } from '../statement-facts.ts'
import { PoolTransaction, type SessionState, unshardedTables } from '../transaction.ts'
import type { ReadShards, ShardAccess, WriteTarget } from '../types.ts'
import { lockValues } from '../value-locks.ts'
import { sendBroadcast, shareBroadcast, shareForRead } from './broadcast.ts'
import { describeKey, fenceKeys } from './fence.ts'
import { anyLocal, readInTransaction, readNewest } from './reads.ts'
import { trySingleWrite } from './single-write.ts'

/** Runs the work in the session's transaction, or else in a new one. */
export async function inTransaction<Result>(
  session: SessionState,
  work: (transaction: PoolTransaction) => Promise<Result>,
): Promise<Result> {
  if (session.transaction) return work(session.transaction)
  const transaction = new PoolTransaction(session)
  session.interrupt = () => transaction.destroy()
  let result: Result
  try {
    result = await work(transaction)
  } catch (error) {
    await transaction.rollback()
    throw error
  } finally {
    session.interrupt = undefined
  }
  await commit(transaction)
  return result
}

export function requireDefault({ set, home }: PoolContext, subject: string): Shard {
  if (set.defaultDatabase !== undefined) return home
  throw unsupportedSql(
    `${subject} needs one database on which all processes agree`,
    'Name it in the option defaultDatabase of shards()',
  )
}

export function requireWritable({ characteristics, context }: PoolTransaction): void {
  if (characteristics.readOnly)
    throw databaseError(
      context,
      'readOnly',
      'cannot execute this statement in a read-only transaction',
    )
}

function sendAlone(
  { context, settings, signal }: SessionState,
  shard: Shard,
  request: SqlRequest,
): Promise<SqlResult> {
  const send = (tx: unknown) =>
    withSettings(context.engine, tx, settings, () => context.client.send(tx, request))
  return shard.use(send, { signal, isForPool: true, isAutocommit: true })
}

function failRead({ name }: Shard, error: unknown): never {
  throw isConnectionLost(error) ? lostError(name, error) : error
}

const holdsNothing = ({ transaction, pinned }: SessionState) => !(transaction || pinned)

export function sendUnsharded(
  session: SessionState,
  request: SqlRequest,
  isWrite: boolean,
  isGuarded = false,
): Promise<SqlResult> {
  const { context } = session
  if (!isWrite && holdsNothing(session))
    return sendAlone(session, context.home, request).catch((error) => failRead(context.home, error))
  return inTransaction(session, async (transaction) => {
    if (isWrite) {
      requireDefault(context, 'A table that is not sharded')
      requireWritable(transaction)
    }
    const local = await transaction.localOf(context.home)
    if (isWrite || (await transaction.isolation()) === 'serializable')
      await transaction.bind([unshardedTables])
    if (isWrite) await shareBroadcast(transaction)
    if (isGuarded) await guardAllKeys(transaction, local)
    if (isWrite) await transaction.addWriter(local)
    return local.send(request)
  })
}

/** Gives the guard a key that no row has, unless the transaction has set its keys there. A later fence replaces it. */
async function guardAllKeys(
  { context: { set }, progress }: PoolTransaction,
  local: LocalTransaction,
): Promise<void> {
  const settings = guardSettings(set, local.shard.dialect, [['']], true)
  if (settings.length === 0 || set.shards.size < 2) return
  if (local.hasGuard && progress.writers.has(local)) return
  local.hasGuard = true
  await local.defer(`SELECT ${settings}`)
}

/** A health check such as `SELECT 1` passes while any database answers. */
export function sendTableless(session: SessionState, request: SqlRequest): Promise<SqlResult> {
  const anywhere = () =>
    inTransaction(session, async (transaction) => (await anyLocal(transaction)).send(request))
  if (!holdsNothing(session)) return anywhere()
  return sendAlone(session, session.context.home, request).catch((error: unknown) =>
    isConnectionLost(error) ? anywhere() : Promise.reject(error),
  )
}

export const lastValueError = ({ calls }: StatementFacts): Error =>
  unsupportedSql(
    `${calls[0]?.name}() is known only on the connection of the last write`,
    'Use RETURNING or the insertId of the result, or call it in the transaction of that write, for the same shard key',
  )

const conflictRepeatsMax = 10

/** Each stands for one of the readers of `ShardAccess`. */
type ReadPurpose = 'any server' | 'primary' | 'keys' | 'unique'

export class StatementAccess implements ShardAccess {
  readonly router: Router
  readonly client: ShardAccess['client']
  readonly isAtomic: boolean
  readonly isAutocommit: boolean
  readonly session: SessionState
  readonly #facts: StatementFacts
  #hiddenTables: readonly string[] = []
  #running: Promise<SqlResult> | undefined
  /** Outside a transaction, the one that a lock on unique values has begun. */
  #implicit: PoolTransaction | undefined

  constructor(session: SessionState, router: Router, facts: StatementFacts) {
    this.router = router
    this.client = session.context.client
    this.isAtomic = session.context.isAtomic
    this.isAutocommit = !session.transaction
    this.session = session
    this.#facts = facts
  }

  get holdsConnections(): boolean {
    return !!(this.session.pinned || this.session.transaction?.holdsConnections)
  }

  get keys(): CanonicalKey[] {
    return [...(this.session.transaction?.progress.keys.values() ?? [])].map(({ key }) => key)
  }

  run(statement: () => Promise<SqlResult>): Promise<SqlResult> {
    if (!this.isAutocommit) return yieldingToMigrations(this.session.transaction, statement())
    return this.#facts.isWrite ? this.#runUntilNoConflict(statement) : statement()
  }

  /**
   * The mover, a schema change and the pool's own locks cause conflicts that one database would not have. A session with advisory
   * locks gets the error, because its rival may wait for one of them.
   */
  async #runUntilNoConflict(statement: () => Promise<SqlResult>): Promise<SqlResult> {
    const { node, name } = this.router.set
    for (let repeats = 0; ; repeats++) {
      try {
        return await this.#runAndCommit(statement)
      } catch (error) {
        const hasLost = isConflict(error) || isConflict(this.#implicit?.failure)
        if (!hasLost || this.session.pinned || repeats === conflictRepeatsMax) throw error
        if (repeats === 0 && !(await rollsBackWhole(this.session.context))) throw error
        node.observer.event('shardStatementRepeated', { name, error })
      }
    }
  }

  async #runAndCommit(statement: () => Promise<SqlResult>): Promise<SqlResult> {
    this.#implicit = undefined
    this.#running = statement()
    const [ended] = await Promise.allSettled([this.#running])
    const transaction = this.#implicit as PoolTransaction | undefined
    this.session.transaction = undefined
    if (ended.status === 'rejected') await transaction?.rollback()
    else if (transaction) await commit(transaction)
    return this.#running
  }

  readonly lockValues: NonNullable<ShardAccess['lockValues']> = async (scope, values) => {
    const shards = await this.readUnique(scope, async (all) => all.map(({ view }) => view.shard))
    if (!this.session.transaction) {
      this.#implicit = new PoolTransaction(this.session)
      this.session.transaction = this.#implicit
      // The caller of `run` gets the error.
      yieldingToMigrations(this.#implicit, this.#running as Promise<SqlResult>).catch(() => {})
    }
    requireWritable(this.session.transaction)
    await lockValues(this.session.transaction, shards, values)
  }

  readonly addHiddenTables = (tables: readonly string[]): void => {
    this.#hiddenTables = [...this.#hiddenTables, ...tables]
  }

  readonly read: ReadShards = (scope, work) => this.#reader('any server')(scope, work)
  readonly readPrimary: ReadShards = (scope, work) => this.#reader('primary')(scope, work)
  readonly readKeys: ReadShards = (scope, work) => this.#reader('keys')(scope, work)
  readonly readUnique: ReadShards = (scope, work) => this.#reader('unique')(scope, work)
  readonly tableless: Send = (request) => sendTableless(this.session, request)

  readonly unsharded: ShardAccess['unsharded'] = async (request, isWrite, isGuarded) => {
    this.#requireLastWriter([this.session.context.home])
    return sendUnsharded(this.session, request, isWrite, isGuarded)
  }

  readonly broadcast: Send = (request) =>
    inTransaction(this.session, async (transaction) => {
      requireWritable(transaction)
      return sendBroadcast(transaction, this.router, request)
    })

  readonly writeOne: ShardAccess['writeOne'] = async (key, request) => {
    if (holdsNothing(this.session)) {
      const result = await trySingleWrite(this.session, this.router, key, request)
      if (result) return result
    }
    return inTransaction(this.session, async (transaction) => {
      const [local] = (await this.#fence(transaction, [key])).keys()
      return (local as LocalTransaction).send(request)
    })
  }

  readonly write: ShardAccess['write'] = (keys, work) =>
    inTransaction(this.session, async (transaction) => {
      const groups = await this.#fence(transaction, keys)
      // After an error, MySQL undoes the statement and keeps the transaction.
      const undoable =
        transaction.context.engine === 'mysql' && !this.isAutocommit ? [...groups.keys()] : []
      for (const local of undoable) await local.run('SAVEPOINT holdfast_statement')
      let hasFailed = false
      const restores: (() => Promise<void>)[] = []
      const sendUnlessFailed = (tx: unknown, request: SqlRequest): Promise<SqlResult> => {
        if (hasFailed) return Promise.reject(new ClosedError('the statement has failed'))
        return this.client.send(tx, request).catch((error: unknown) => {
          // After a deadlock, a queued statement would commit by itself.
          hasFailed = true
          throw error
        })
      }
      const targets = [...groups].map(
        ([local, keys]): WriteTarget => ({
          keys,
          restoreWith: (text) => restores.push(() => local.restore(text)),
          send: (request) => local.use((tx) => sendUnlessFailed(tx, request)),
        }),
      )
      try {
        return await work(targets)
      } catch (error) {
        hasFailed = true
        for (const local of undoable) {
          await local.run('ROLLBACK TO SAVEPOINT holdfast_statement').catch(() => {
            local.failure ??= databaseError(
              transaction.context,
              'aborted',
              `shard "${local.shard.name}" has rolled the transaction back`,
            )
          })
        }
        throw error
      } finally {
        await Promise.all(restores.map((restore) => restore()))
      }
    })

  async #fence(transaction: PoolTransaction, keys: readonly CanonicalKey[]) {
    requireWritable(transaction)
    if (transaction.progress.broadcast) {
      await transaction.bind(keys.map(describeKey))
      await shareBroadcast(transaction)
    }
    const { lastWriter } = transaction
    const groups = await fenceKeys(transaction, this.router, keys)
    this.#requireLastWriter(
      [...groups.keys()].map(({ shard }) => shard),
      lastWriter,
    )
    return groups
  }

  #requireLastWriter(shards: readonly Shard[], last = this.session.transaction?.lastWriter): void {
    if (this.#facts.effect === 'last value' && shards.some((shard) => shard !== last?.shard))
      throw lastValueError(this.#facts)
  }

  #reader(purpose: ReadPurpose): ReadShards {
    if (holdsNothing(this.session)) return this.#readerWithoutTransaction(purpose !== 'any server')
    const readOnce: ReadShards = (scope, work) =>
      inTransaction(this.session, async (transaction) => {
        if (transaction.progress.broadcast && scope !== 'any')
          await shareForRead(transaction, [...this.#facts.tables, ...this.#hiddenTables])
        const read =
          purpose === 'any server'
            ? readInTransaction(transaction, this.router)
            : readNewest(transaction, this.router, purpose)
        return read(scope, (targets) => {
          if (purpose !== 'unique') this.#requireLastWriter(targets.map(({ view }) => view.shard))
          return work(targets)
        })
      })
    if (!this.isAutocommit) return readOnce
    return (scope, work) => repeatRead(this.router, () => readOnce(scope, work), isTableRebuilt)
  }

  #readerWithoutTransaction(isPrimary: boolean): ReadShards {
    const { settings, signal, context } = this.session
    const read = readShards(this.router, { signal, isPrimary, isForPool: true })
    return (scope, work) =>
      read(scope, (targets) =>
        work(
          targets.map(({ view, use }) => ({
            view,
            use: (inner, isSnapshot) =>
              use((tx) => queryWithSettings(context.engine, tx, settings, inner), isSnapshot).catch(
                (error) => failRead(view.shard, error),
              ),
            useAsOwner: (inner) => use(inner).catch((error) => failRead(view.shard, error)),
          })),
        ),
      )
  }
}
