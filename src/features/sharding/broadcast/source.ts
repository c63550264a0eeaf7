/**
 * A broadcast in the transaction of its source. That locks the state, so broadcasts run one at a time, and stores the events with its
 * commit. It commits only once every copy has the previous version, so the log needs no older events.
 *
 * The source is the one database that takes the writes to broadcast tables. The caller runs these steps in one transaction:
 *
 *   1. `beginAtSource` locks the state, and starts the recording: triggers then log each changed row as an event.
 *   2. The user's work runs.
 *   3. `readRecorded` reads the events, which the caller gives to the other databases (`proposal.ts`).
 *   4. `endAtSource` writes the new version.
 *
 * A broadcast is recorded only if every member can record, all have the same columns, and the source's cached catalog (its
 * `Recorder`) is current. Otherwise step 1 reads the whole tables into `before`, and the copies get a snapshot.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { textLiteral } from '../database/literals.ts'
import { query, type Shard, type Steps, shardError } from '../database/shard.ts'
import {
  guardSetting,
  guardValues,
  type LogMode,
  logValues,
  readVariable,
  type Variable,
} from '../guard/settings.ts'
import { setVariables } from '../guard/transaction.ts'
import type { Router } from '../map/router.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { eventColumns, type RowEvent, toEvent } from '../row-log/log.ts'
import { hasHiddenCascade } from './moving.ts'
import { requireKeptKeys, requireOwnKeys } from './placement.ts'
import { type Action, changesOf, hasImages, toActions } from './recording/events.ts'
import { cachedRecorder, fingerprintSql, type Recorder } from './recording/recorder.ts'
import { recordOnSqlite } from './recording/sqlite.ts'
import { rewritesOfActions } from './rewrites.ts'
import { type TableCopy, tooManyRowsError, withSettings } from './rows.ts'
import { readCopies } from './snapshot.ts'
import { type Changes, lockStateWith, readState, type StoredState, writeState } from './state.ts'

export interface OpenBroadcast {
  readonly router: Router
  readonly source: Shard
  readonly previous: StoredState
  /** The version that it writes. */
  readonly state: StoredState
  readonly recorder: Recorder
  /** The tables before the work. It is set exactly if the broadcast is not recorded. */
  readonly before: readonly TableCopy[] | undefined
  /** The caller adds the SQL of the work. */
  readonly statements: string[]
  /** SQLite: drops the temporary triggers that record. */
  readonly endRecording: Steps<void> | undefined
}

export interface Recorded {
  readonly events: readonly RowEvent[]
  readonly actions: readonly Action[]
}

const modeOf = ({ shards }: ShardSet): LogMode => (shards.size > 1 ? 'source' : 'alone')

const settingsOf = ({ dialect }: Shard, values: readonly [Variable, string][]): string[] =>
  values.map(([name, value]) => guardSetting(dialect, name, value))

/** The guard's variables for the statements of the work. */
export function sourceSettings({
  router: { set },
  source,
  state,
  before,
}: OpenBroadcast): string[] {
  const values = before
    ? guardValues(set, [], true)
    : logValues(set, source.scope, modeOf(set), state.version)
  return settingsOf(source, values)
}

function canAllRecord(
  { shards }: ShardSet,
  { members, tables }: StoredState,
  own: Recorder,
): boolean {
  return members.every((name) => {
    const shard = shards.get(name)
    const recorder = shard && cachedRecorder(shard, tables)
    return recorder?.canRecord && recorder.shapesDigest === own.shapesDigest
  })
}

/**
 * Returns `undefined` if this database is not the source, or if `prepareBroadcast` must run first.
 * @param isPrepared it has just run, so whatever it could not repair needs a snapshot.
 */
export function* beginAtSource(
  router: Router,
  source: Shard,
  isPrepared: boolean,
): Steps<OpenBroadcast | undefined> {
  const { set } = router
  const { name: dialect } = source.dialect
  const recorder = cachedRecorder(source)
  if (recorder === undefined) return undefined
  // On a server, the statement that takes the lock also starts the recording.
  const expectsLog = dialect !== 'sqlite' && recorder.canRecord
  const values = logValues(set, source.scope, modeOf(set)).filter(([name]) => name !== 'version')
  const version =
    dialect === 'mysql'
      ? '(@holdfast_guard_version := version + 1) AS guard_version'
      : "set_config('holdfast.guard_version', (version + 1)::text, true)"
  const locked = yield* lockStateWith(source, [
    `${fingerprintSql(source, recorder.tables)} AS fingerprint`,
    ...(expectsLog ? [...settingsOf(source, values), version] : []),
  ])
  if (locked?.state.source !== source.name) return undefined
  const previous = locked.state
  const isRecorded =
    textOf(locked.row.fingerprint ?? '') === recorder.fingerprint &&
    canAllRecord(set, previous, recorder)
  // `prepareBroadcast` can be skipped only if the previous version is in the log, from which a copy that lacks it can get it
  // during this broadcast.
  if (!isPrepared && !(isRecorded && previous.log)) return undefined
  const state = { ...previous, version: previous.version + 1, log: undefined, written: undefined }
  const before = isRecorded ? undefined : yield* readTables(set, source, previous)
  const endRecording =
    isRecorded && dialect === 'sqlite'
      ? yield* recordOnSqlite(source, recorder.shapes.values(), state.version)
      : undefined
  const open = { router, source, previous, state, recorder, before, statements: [], endRecording }
  const settings = sourceSettings(open)
  // The locking statement has set the variables for a recording on a server. Every other case sets them here.
  if (settings.length > 0 && !(isRecorded && expectsLog)) yield* setVariables(source, settings)
  return open
}

/** Reads whole tables inside the user's transaction, whose settings must not change. Call it before the new state is written. */
export function* readTables(
  set: ShardSet,
  source: Shard,
  locked: StoredState,
  rowsMax?: number,
): Steps<TableCopy[]> {
  const { name: dialect } = source.dialect
  // On MySQL, a plain read shows the transaction's snapshot. If that has another version than the locked row, it has old rows
  // too.
  const hasOldSnapshot =
    dialect === 'mysql' && (yield* readState(source))?.version !== locked.version
  const steps = readCopies(set, { ...source, hasOldSnapshot }, locked, { rowsMax })
  if (dialect === 'sqlite') return yield* steps
  if (dialect === 'mysql') {
    yield* query("SET @holdfast_user_zone = @@time_zone, time_zone = '+00:00'")
    try {
      return yield* steps
    } finally {
      yield* query('SET time_zone = @holdfast_user_zone')
    }
  }
  yield* query('SAVEPOINT broadcast_read')
  // The rollback to the savepoint undoes the local settings that this read makes.
  const result = yield* withSettings(source, steps)
  yield* query('ROLLBACK TO SAVEPOINT broadcast_read; RELEASE SAVEPOINT broadcast_read')
  return result
}

/** Translates the error of a statement that follows the work. */
export function* afterWork<Result>(source: Shard, steps: Steps<Result>): Steps<Result> {
  try {
    return yield* steps
  } catch (cause) {
    // Class 23 is a violated deferred constraint, which the user would have got from the commit, so it stays unchanged. 25P02
    // means that an earlier error has aborted the transaction.
    if (/^23/.test(Object(cause).code)) throw cause
    if (Object(cause).code !== '25P02') throw shardError(source.name, cause)
    throw new InvalidArgumentError(
      'the work caught an error that aborted its transaction; expected it to throw',
      { cause },
    )
  }
}

/**
 * Returns the events of the work, or `undefined` if they may be incomplete, as after DDL.
 * @param afterId leaves out the events up to this one.
 * @param isFinal fires deferred triggers first.
 * @throws {LimitExceededError | InvalidArgumentError}
 */
export function* readRecorded(
  { router, source, state, recorder, before }: OpenBroadcast,
  { afterId = '0', isFinal }: { readonly afterId?: string | undefined; readonly isFinal: boolean },
): Steps<Recorded | undefined> {
  if (before) return undefined
  const { set } = router
  const { dialect, sql, scope } = source
  const isOwn = `scope = ${textLiteral(dialect, scope)} AND shard_key = '' AND id > ${afterId} AND version = ${state.version}`
  const log = sql('holdfast_shard_row').text
  const tables = [...recorder.shapes.keys()]
  const sizes = tables.map((table, at) => {
    const hasInserts = `EXISTS (SELECT 1 FROM ${log} WHERE ${isOwn} AND table_name = '${table}' AND verb LIKE '%INSERT')`
    const isTooLarge = `EXISTS (SELECT 1 FROM (SELECT 1 AS one FROM ${dialect.quote(table)} LIMIT 1 OFFSET ${set.rowsMax}) beyond)`
    return `WHEN ${hasInserts} AND ${isTooLarge} THEN ${at}`
  })
  const keys = ['earlier', 'recent'] as const
  const lengths = keys.map((name) => `coalesce(length(${readVariable(dialect, name)}), 0)`)
  const prelude = dialect.name === 'postgres' && isFinal ? 'SET CONSTRAINTS ALL IMMEDIATE; ' : ''
  // One round trip reads the events and three facts. `is_known`: the catalog is still the cached one. `too_large`: the index of
  // a table that has grown beyond `rowsMax`, or -1. `inserted_keys`: not 0 if triggers have inserted sharded rows, whose keys
  // must be checked. The left join gives a row with the facts even without events.
  const text = `${prelude}SELECT ${eventColumns}, facts.* FROM (
      SELECT CASE WHEN ${fingerprintSql(source, recorder.tables)} = ${textLiteral(dialect, recorder.fingerprint)} THEN 1 ELSE 0 END AS is_known,
        CASE WHEN 1 = 0 THEN -1 ${sizes.join(' ')} ELSE -1 END AS too_large,
        ${set.guard === false ? 0 : lengths.join(' + ')} AS inserted_keys LIMIT 1
    ) facts LEFT JOIN ${log} ON ${isOwn} ORDER BY id`
  const { rows } = yield { text, values: [], allowsPartialCatalog: true }
  const [facts = {}] = rows
  const tooLarge = tables[Number(facts.too_large)]
  if (tooLarge !== undefined) throw tooManyRowsError(tooLarge, set.rowsMax)
  if (Number(facts.inserted_keys) > 0) yield* requireOwnKeys(router, source)
  const events = rows.filter(({ verb }) => verb !== null).map(toEvent)
  if (Number(facts.is_known) !== 1 || !events.every(hasImages)) return undefined
  const actions = toActions(dialect, events)
  if (dialect.name === 'mysql' || set.guard === false)
    yield* requireKeptKeys(set, source, recorder.references, actions.flatMap(changesOf))
  return { events, actions }
}

/** Whether the mover must copy again what it has read before these actions. */
export function hasCascaded({ recorder }: OpenBroadcast, actions: readonly Action[]): boolean {
  const rewrites = rewritesOfActions([...recorder.shapes.values()], actions)
  return hasHiddenCascade(recorder.references, actions.flatMap(changesOf), rewrites)
}

/**
 * Stores the new version, and deletes the events of earlier ones.
 * @param firstId of its own events, if it has any.
 */
export function* endAtSource(
  { router, source, state, endRecording }: OpenBroadcast,
  changes: Changes,
  firstId: string | undefined,
): Steps<void> {
  const { dialect, sql, scope } = source
  if (endRecording) yield* endRecording
  if (dialect.name === 'sqlite' && router.set.guard !== false)
    yield* query('DELETE FROM holdfast_guard')
  // The range ends at an event of this transaction, so InnoDB locks nothing that another could want.
  const from =
    dialect.name === 'mysql'
      ? 'holdfast_shard_row FROM holdfast_shard_row FORCE INDEX (scope)'
      : 'FROM holdfast_shard_row'
  const deletion = sql(
    `DELETE ${from} WHERE scope = ? AND shard_key = '' AND id < ${firstId}`,
    scope,
  )
  if (firstId !== undefined) yield { ...deletion, readsLatest: true }
  yield writeState(source, state, changes)
}
