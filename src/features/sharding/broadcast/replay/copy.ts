/**
 * Gives one copy the events of a version, in a transaction that can stay open until the source has committed.
 *
 * Each broadcast raises the version of the broadcast tables by one. It runs in one database, the source, whose triggers log its
 * rows as events. Every other database has a copy of the tables, and takes a version in one transaction:
 *
 *   1. `takeVersion` raises the copy's version, if it has the previous one and the expected columns. This also locks its state.
 *   2. `applyActions` writes the rows (`replay.ts`), and checks what the copy's triggers and cascades did to sharded rows.
 *   3. `openCopy`, which runs both, rolls back unless the outcome is `applied`. Otherwise it commits: at once for a version that
 *      the source has committed already, and with `isHeld` when the caller says so.
 *
 * A `Recorder` is what this process has cached of a database's catalog. Its fingerprint shows whether that is still true.
 */

import { UnavailableError } from '../../../../core/errors/errors.ts'
import { textLiteral } from '../../database/literals.ts'
import {
  andThen,
  idleSeconds,
  mysqlIdleTimeout,
  query,
  runSteps,
  type Shard,
  type Steps,
  shardError,
} from '../../database/shard.ts'
import {
  clearGuardOnMysql,
  guardSetting,
  guardValues,
  logValues,
  type Variable,
} from '../../guard/settings.ts'
import { setVariables } from '../../guard/transaction.ts'
import type { Router } from '../../map/router.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import { requireKeptKeys, requireOwnKeys } from '../placement.ts'
import { type Action, changesOf } from '../recording/events.ts'
import { cachedRecorder, fingerprintSql, type Recorder } from '../recording/recorder.ts'
import { recordOnSqlite } from '../recording/sqlite.ts'
import { watchDeferred } from '../references.ts'
import { reportDrift, requireMigration } from '../snapshot.ts'
import { readState, type StoredState, writeState } from '../state.ts'
import { arePlain, CopyDiffers, firstHeader, mysqlRowSettings, replayActions } from './replay.ts'

/** A version of the broadcast tables, as the changes to the one before it. */
export interface LoggedVersion {
  readonly state: StoredState
  readonly actions: readonly Action[]
  /** Given for a new version, whose triggers and cascades nobody has checked yet. */
  readonly router?: Router | undefined
  /** The version before it was logged too, so a copy that has it has every migration. */
  readonly followsLog?: boolean
}

/**
 * `current`: it has this version already. `behind`: it lacks the previous one. `stale`: its catalog is not the known one, or it
 * cannot record. `differs`: it has other old rows.
 */
export type Outcome = 'applied' | 'current' | 'behind' | 'stale' | 'differs'

/** Locks the copy's state, and gives it the new version if it can take the events. */
export function* takeVersion(target: Shard, { state, followsLog }: LoggedVersion): Steps<Outcome> {
  const recorder = cachedRecorder(target, state.tables)
  const isUsable = recorder?.canRecord && recorder.shapesDigest === state.log?.shapes
  const fingerprint = `${fingerprintSql(target, state.tables)} = ${textLiteral(target.dialect, recorder?.fingerprint ?? '')}`
  const statement = writeState(target, state, { log: state.log })
  const update = {
    ...statement,
    text: `${statement.text} AND version = ${state.version - 1} AND ${fingerprint}`,
  }
  function* tryUpdate(): Steps<boolean> {
    if (!isUsable) return false
    const { changed } = yield update
    return changed > 0
  }
  // Usually this one conditional UPDATE does it all. Only if it matches no row is the state read, to learn why.
  let isTaken = yield* tryUpdate()
  if (!isTaken) {
    // The previous version may still be uncommitted in this copy. The locking read waits for it, so the update is tried again.
    const { version = -1 } = (yield* readState(target, true)) ?? {}
    if (version >= state.version) return 'current'
    if (version < state.version - 1) return 'behind'
    isTaken = yield* tryUpdate()
  }
  if (!isTaken) return 'stale'
  if (!followsLog) yield* requireMigration(target, state)
  return 'applied'
}

/** @param isFinal checks deferred constraints, after which nothing else should be written. */
export function* applyActions(
  set: ShardSet,
  target: Shard,
  { state, actions, router }: LoggedVersion,
  isFinal: boolean,
): Steps<Outcome> {
  const { name: dialect } = target.dialect
  const recorder = cachedRecorder(target) as Recorder
  const isSqlite = dialect === 'sqlite'
  const tables = [...new Set(actions.flatMap(changesOf).map(({ table }) => table))]
  const checkDeferred = isSqlite ? yield* watchDeferred(target, tables) : undefined
  const endRecording = isSqlite && (yield* recordOnSqlite(target, recorder.shapes.values(), 0))
  try {
    yield* replayActions(target, recorder, actions)
  } catch (error) {
    if (!(error instanceof CopyDiffers)) throw error
    // An error with a cause is a statement that the copy has rejected, which does not prove that its rows differ.
    if (error.cause === undefined) reportDrift(set, target, error.table, state.source)
    return 'differs'
  }
  if (endRecording) yield* endRecording
  if (checkDeferred) yield* checkDeferred()
  // The source has committed this version, so it is too late to refuse it.
  if (router === undefined) return 'applied'
  if (dialect === 'mysql' || set.guard === false)
    yield* requireKeptKeys(set, target, recorder.references, actions.flatMap(changesOf))
  const prelude = dialect === 'postgres' && isFinal ? 'SET CONSTRAINTS ALL IMMEDIATE; ' : ''
  if (!arePlain(recorder, actions)) yield* requireOwnKeys(router, target, prelude)
  return 'applied'
}

/** The guard's variables for the copy. They make it record its own rows, unless the actions are plain: see `arePlain`. */
function variablesOf(
  set: ShardSet,
  target: Shard,
  actions: readonly Action[],
): [Variable, string][] {
  if (actions.length === 0) return []
  const recorder = cachedRecorder(target)
  const isPlain = target.dialect.name === 'mysql' && recorder && arePlain(recorder, actions)
  return isPlain ? guardValues(set, [], true) : logValues(set, target.scope, 'copy')
}

const mysqlVariables = ['sql_mode', 'time_zone', 'foreign_key_checks']
const save = (name: string, at: number): string => `@holdfast_copy_${at} = ${name}`
const restore = (name: string, at: number): string => `${name} = @holdfast_copy_${at}`
const inSession = (name: string): string => `@@session.${name}`

/**
 * The statement that prepares a session on a server for these actions, and on MySQL the one that restores it.
 * @param settings further variables of MySQL, with their values.
 */
export function sessionSql(
  set: ShardSet,
  target: Shard,
  actions: readonly Action[],
  settings: ReadonlyMap<string, string> = new Map(),
): { readonly enter: string; readonly leave: string } {
  const { dialect } = target
  const variables = variablesOf(set, target, actions)
  if (dialect.name === 'postgres') {
    const list = variables.map(([name, value]) => guardSetting(dialect, name, value))
    return { enter: `SELECT ${list}`, leave: '' }
  }
  const names = [...mysqlVariables.map(inSession), ...settings.keys()]
  const assignments = [
    ...names.map(save),
    // As in a dump, an id of 0 and an invalid date are stored as they are.
    "sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'",
    ...mysqlRowSettings(target, firstHeader(actions)),
    ...[...settings].map(([name, value]) => `${name} = ${value}`),
    ...variables.map(([name, value]) => `@holdfast_guard_${name} = ${textLiteral(dialect, value)}`),
  ]
  return { enter: `SET ${assignments}`, leave: `${names.map(restore)}, ${clearGuardOnMysql}` }
}

/** The statements that begin and end a copy's transaction on a server. */
function envelopeOf(set: ShardSet, target: Shard, actions: readonly Action[]) {
  if (target.dialect.name === 'postgres') {
    const begin = `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '${idleSeconds}s';
      SET LOCAL row_security = off; SET LOCAL jit = off; SET CONSTRAINTS ALL DEFERRED; ${sessionSql(set, target, actions).enter}`
    return { begin, commit: ['COMMIT'], rollback: ['ROLLBACK'] }
  }
  const settings = new Map([
    [
      '/*M! @@session.tx_isolation */ /*!80000 @@session.transaction_isolation */',
      "'READ-COMMITTED'",
    ],
    [mysqlIdleTimeout, String(idleSeconds)],
    ['@@session.autocommit', '0'],
  ])
  const { enter, leave } = sessionSql(set, target, actions, settings)
  // Switching autocommit on commits, so the settings take no round trips of their own.
  const end = `SET autocommit = 1, ${leave}`
  return { begin: enter, commit: [end], rollback: ['ROLLBACK', end] }
}

export interface OpenCopy {
  readonly target: Shard
  readonly outcome: Outcome
  /** Resolves with whether the copy has committed. It never rejects: the replication repeats a failed copy, and reports it. */
  end(isCommitted: boolean): Promise<boolean>
}

export interface CopyWork {
  /** Those that the steps repeat, if any. */
  readonly actions: readonly Action[]
  readonly steps: Steps<Outcome>
}

export interface CopyOptions {
  /** Without it, the copy commits at once. SQLite cannot hold two transactions in synchronous work, so it only tries the steps. */
  readonly isHeld?: boolean
  /** It runs within the transaction of the source. */
  readonly isNested?: boolean
  readonly signal?: AbortSignal | undefined
}

export function eventWork(set: ShardSet, target: Shard, version: LoggedVersion): CopyWork {
  function* steps(): Steps<Outcome> {
    const outcome = yield* takeVersion(target, version)
    if (outcome !== 'applied' || version.actions.length === 0) return outcome
    return yield* applyActions(set, target, version, true)
  }
  return { actions: version.actions, steps: steps() }
}

const ended = (target: Shard, outcome: Outcome): OpenCopy => ({
  target,
  outcome,
  end: async () => false,
})

/** Rolls back a synchronous transaction whose copy reports its error asynchronously. */
export class CopyFailed extends Error {
  readonly failure: Promise<unknown>
  constructor(failure: Promise<unknown>) {
    super('a copy has failed')
    this.failure = failure
  }
}

/** The SQLite driver runs a whole transaction before it returns its promise. */
function writeSync(target: Shard, steps: Steps<Outcome>): Outcome {
  let outcome: Outcome | undefined
  let failure: Error | undefined
  const transaction = target.database.transaction((tx) => {
    try {
      outcome = runSteps(target.dialect, tx, steps) as Outcome
    } catch (error) {
      failure = shardError(target.name, error)
      throw error
    }
  })
  const reported = transaction.then(
    () => new UnavailableError(`shard "${target.name}" was busy`),
    (error: unknown) => shardError(target.name, error),
  )
  if (outcome === undefined) throw failure ?? new CopyFailed(reported)
  return outcome
}

function copyOnSqlite(
  set: ShardSet,
  target: Shard,
  { actions, steps }: CopyWork,
  { isHeld, isNested, signal }: CopyOptions,
): OpenCopy | Promise<OpenCopy> {
  const variables = variablesOf(set, target, actions)
  function* all(): Steps<Outcome> {
    yield* query('SAVEPOINT broadcast_copy')
    const settings = variables.map(([name, value]) => guardSetting(target.dialect, name, value))
    if (settings.length > 0) yield* setVariables(target, settings)
    const outcome = yield* steps
    if (settings.length > 0) yield* query('DELETE FROM holdfast_guard')
    if (isHeld || outcome !== 'applied') yield* query('ROLLBACK TO broadcast_copy')
    return outcome
  }
  const isSync = isNested && !target.database.allowsAsyncWork
  const outcome = isSync ? writeSync(target, all()) : target.write(all(), signal)
  return andThen(outcome, (value) => ended(target, value))
}

/** Runs the work in a new transaction of the copy. Unless its outcome is `applied`, that is rolled back. */
export function openCopy(
  set: ShardSet,
  target: Shard,
  work: CopyWork,
  options: CopyOptions,
): OpenCopy | Promise<OpenCopy> {
  const { dialect } = target
  if (dialect.name === 'sqlite') return copyOnSqlite(set, target, work, options)
  const { begin, commit, rollback } = envelopeOf(set, target, work.actions)
  return new Promise((resolve, reject) => {
    // The promise resolves early, in `awaitDecision`, if the copy is held. The connection stays lent until `transact` returns,
    // and a later failure then shows only in the result of `end`.
    async function transact(tx: unknown): Promise<OpenCopy & { readonly isCommitted: boolean }> {
      await dialect.run(tx, { text: begin, values: [] })
      const outcome = await runSteps(dialect, tx, work.steps)
      let isCommitted = outcome === 'applied'
      if (isCommitted && options.isHeld) isCommitted = await awaitDecision()
      for (const text of isCommitted ? commit : rollback)
        await dialect.run(tx, { text, values: [] })
      if (isCommitted) target.replicas?.noteWrite()
      return { ...ended(target, outcome), isCommitted }
    }
    /** Gives the caller the open copy, and waits until it calls `end`. */
    const awaitDecision = () =>
      new Promise<boolean>((decide) => {
        function end(isCommitted: boolean): Promise<boolean> {
          decide(isCommitted)
          return finished.then(
            (copy) => copy.isCommitted,
            () => false,
          )
        }
        resolve({ target, outcome: 'applied', end })
      })
    const finished = target.use(transact, { signal: options.signal, isAutocommit: false })
    finished.then(resolve, reject)
  })
}
