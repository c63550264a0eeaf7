/**
 * Repeats the source's actions in the open transaction of a copy. The copy cascades and runs triggers by itself.
 *
 * It records its own rows too. They show whether it had the same old rows, and whether its triggers wrote the same to
 * broadcast tables. If a trigger there used the time or a random value, the rows are corrected.
 *
 * An action has the `rows` that the user wrote in the source, and their `effects` on broadcast tables there (`events.ts`). For
 * example, the user updates a plan, and a trigger sets `stats.changed_at` to the current time:
 *
 *   1. `write` updates the plan in the copy, and returns what the copy has recorded. Its trigger has written a later time.
 *   2. `requireSameOldRows` compares the plan's old image in both databases. If they differ, the replay fails with `CopyDiffers`,
 *      and the caller falls back to a snapshot.
 *   3. `reconcile` compares the net result of both, and updates the row of `stats` to the source's time. A correction can fire
 *      triggers too, so this repeats until nothing differs, at most `correctionsMax` times.
 *
 * The copy logs its own events with version 0, and deletes them as it reads them.
 */

import { ConfigurationError } from '../../../../core/errors/errors.ts'
import { quoteNames, textLiteral } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { guardSetting, type LogMode } from '../../guard/settings.ts'
import {
  broadcastKey,
  deleteEvents,
  eventColumns,
  type RowEvent,
  readEvents,
  toEvent,
} from '../../row-log/log.ts'
import { pagesOf } from '../../sql/list.ts'
import {
  type Action,
  type Change,
  changesOf,
  type Header,
  type Image,
  imageText,
  toActions,
  verbOf,
} from '../recording/events.ts'
import type { Recorder } from '../recording/recorder.ts'
import { isSameName, watchDeferred } from '../references.ts'
import type { Shape } from '../rows.ts'
import { insertRows, verbOrder, writeRow, writeRowsOnPostgres } from './statements.ts'

/** The copy lacks an old row of the source, or has another one. */
export class CopyDiffers extends Error {
  readonly table: string
  constructor(table: string, cause?: unknown) {
    super(`the copy of ${table} differs`, { cause })
    this.table = table
  }
}

interface Replay {
  readonly shard: Shard
  readonly recorder: Recorder
  /** The settings that the session has now. */
  header: Header | undefined
  /** Postgres: the id of the last of its own events that the copy has read. */
  lastId: string
  /** SQLite: the checks of deferred foreign keys, which run after the last action. */
  readonly checks: (() => Steps<void>)[]
}

const correctionsMax = 4
const insertLengthMax = 500_000
const idsPerDelete = 1_000

const headerOf = (change: Change | undefined): Header | undefined =>
  (change?.after ?? change?.before)?.header

export const firstHeader = (actions: readonly Action[]): Header | undefined =>
  headerOf(actions[0] && changesOf(actions[0])[0])

/** Assignments for `SET` on MySQL. Generated columns and triggers then see the time zone that the source had. */
export const mysqlRowSettings = ({ dialect }: Shard, header: Header | undefined): string[] => [
  `time_zone = ${textLiteral(dialect, header?.zone ?? '+00:00')}`,
  `foreign_key_checks = ${header?.isUnchecked ? 0 : 1}`,
]

/**
 * Whether the actions write only tables of MySQL without triggers of the user. The copy can then skip its own recording, which
 * would cost two round trips for each row. Its statements still compare the old rows, in their WHERE.
 */
export const arePlain = ({ plainTables }: Recorder, actions: readonly Action[]): boolean =>
  actions.every(
    ({ rows, effects }) =>
      effects.length === 0 && rows.every(({ table }) => plainTables.has(table)),
  )

const shapeOf = ({ recorder }: Replay, table: string): Shape => recorder.shapes.get(table) as Shape

/** A duplicate key, or an identity column that takes no value. */
function isConflict(error: unknown): boolean {
  const { code, errno, message } = Object(error)
  return ['23505', '428C9'].includes(code) || errno === 1062 || /^UNIQUE constraint/.test(message)
}

const sameSettings = (one: Header | undefined, other: Header | undefined): boolean =>
  one?.zone === other?.zone && !one?.isUnchecked === !other?.isUnchecked

/** The row at `start`, and if it is an insert, the following ones that fit into the same statement. */
function batchAt(rows: readonly Change[], start: number): Change[] {
  const first = rows[start] as Change
  if (first.verb !== 'INSERT') return [first]
  let length = 0
  let end = start + 1
  for (; end < rows.length; end++) {
    const next = rows[end] as Change
    length += imageText(next.after).length
    const isAlike = next.verb === 'INSERT' && next.table === first.table
    if (!isAlike || !sameSettings(headerOf(first), headerOf(next)) || length > insertLengthMax)
      break
  }
  return rows.slice(start, end)
}

function* writeOnMysql(replay: Replay, rows: readonly Change[]): Steps<void> {
  const { shard } = replay
  let at = 0
  while (at < rows.length) {
    const row = rows[at] as Change
    const batch = batchAt(rows, at)
    at += batch.length
    const header = headerOf(row)
    if (!sameSettings(header, replay.header)) yield* query(`SET ${mysqlRowSettings(shard, header)}`)
    replay.header = header
    const shape = shapeOf(replay, row.table)
    const text =
      batch.length > 1
        ? insertRows(shard.dialect, shape, batch)
        : writeRow(shard.dialect, shape, row)
    const { changed } = yield { text, values: [] }
    // Without the client's flag FOUND_ROWS, a row that keeps its values does not count.
    if (changed === 0 && imageText(row.before) !== imageText(row.after))
      throw new CopyDiffers(row.table)
  }
}

/** Defers all foreign keys for the rest of the transaction, and schedules their check. */
function* deferOnSqlite(replay: Replay): Steps<void> {
  const tables = [...replay.recorder.shapes.keys()]
  replay.checks.push(yield* watchDeferred(replay.shard, tables, { areAllDeferred: true }))
  replay.header = { columns: [], isUnchecked: true }
  yield* query('PRAGMA defer_foreign_keys = ON')
}

function* writeOnSqlite(replay: Replay, row: Change, isReplacing: boolean): Steps<void> {
  const { shard, recorder } = replay
  const clause = isReplacing ? ' OR REPLACE' : ''
  const text = writeRow(shard.dialect, shapeOf(replay, row.table), row, clause)
  if (headerOf(row)?.isUnchecked && !replay.header?.isUnchecked) yield* deferOnSqlite(replay)
  try {
    yield* query(text)
  } catch (error) {
    // One statement may have written several rows that refer to each other.
    const refersToItself = recorder.references.some(
      ({ child, parent }) => isSameName(child, row.table) && isSameName(parent, row.table),
    )
    if (!refersToItself || !/^FOREIGN KEY/.test(Object(error).message)) throw error
    yield* deferOnSqlite(replay)
    yield* query(text)
  }
}

function* writeOnPostgres(replay: Replay, rows: readonly Change[]): Steps<RowEvent[]> {
  const { dialect, sql, scope } = replay.shard
  const write = writeRowsOnPostgres(dialect, (table) => shapeOf(replay, table), rows)
  const role = (name: string): string => `SET LOCAL session_replication_role = ${name}`
  const writes = headerOf(rows[0])?.isUnchecked ? [role('replica'), write, role('origin')] : [write]
  const take = sql(`WITH taken AS (DELETE FROM holdfast_shard_row
    WHERE scope = ${textLiteral(dialect, scope)} AND shard_key = '' AND id > ${replay.lastId} AND version = 0 RETURNING *)
    SELECT ${eventColumns} FROM taken ORDER BY id`)
  const events = (yield* query([...writes, take.text].join(';\n'))).map(toEvent)
  replay.lastId = events.at(-1)?.id ?? replay.lastId
  return events
}

/** Writes the rows, and returns what the copy has recorded. */
function* write(replay: Replay, { rows, replaced }: Omit<Action, 'effects'>): Steps<Action[]> {
  const { shard } = replay
  const { dialect } = shard
  if (rows.length === 0) return []
  if (dialect.name === 'postgres') return toActions(dialect, yield* writeOnPostgres(replay, rows))
  if (dialect.name === 'mysql') yield* writeOnMysql(replay, rows)
  else for (const row of rows) yield* writeOnSqlite(replay, row, replaced.length > 0)
  const events = yield* readEvents(shard, broadcastKey, { where: 'version = 0' })
  const ids = events.map(({ id }) => id)
  for (const page of pagesOf(ids, idsPerDelete)) yield deleteEvents(shard, page)
  return toActions(dialect, events)
}

function requireSameOldRows(expected: readonly Change[], actual: readonly Change[]): void {
  const describe = (changes: readonly Change[]): string =>
    changes
      .map(({ table, verb, before }) => `${table} ${verb} ${imageText(before)}`)
      .sort()
      .join()
  if (describe(expected) !== describe(actual)) throw new CopyDiffers(expected[0]?.table ?? '')
}

/**
 * Returns the writes that make up for the difference between what the source and the copy have written.
 *
 * Each change removes one image and adds another, so intermediate states cancel out. If the source has changed a row from A to
 * B and the copy from A to C, the balances are A: 0, B: +1 and C: -1. B and C have one primary key, so they become an update
 * from C to B. An image without such a partner becomes an insert or a deletion.
 */
function findCorrections(
  replay: Replay,
  expected: readonly Change[],
  actual: readonly Change[],
): Change[] {
  const balances = new Map<string, { table: string; image: Image; count: number }>()
  function count(table: string, image: Image | undefined, step: number): void {
    if (image === undefined) return
    const id = `${table} ${imageText(image)}`
    balances.set(id, { table, image, count: (balances.get(id)?.count ?? 0) + step })
  }
  // An image with a positive balance is missing in the copy, and one with a negative balance is too much.
  for (const { table, before, after } of expected) {
    count(table, before, -1)
    count(table, after, 1)
  }
  for (const { table, before, after } of actual) {
    count(table, before, 1)
    count(table, after, -1)
  }
  const corrections = new Map<string, Change>()
  for (const { table, image, count } of balances.values()) {
    if (count === 0) continue
    const id = `${table} ${shapeOf(replay, table).primaryKey.map((name) => image.values.get(name))}`
    const other = corrections.get(id)
    const before = count < 0 ? image : other?.before
    const after = count > 0 ? image : other?.after
    corrections.set(id, { table, verb: verbOf(before, after), before, after })
  }
  return verbOrder.flatMap((verb) => [...corrections.values()].filter((one) => one.verb === verb))
}

function* setMode({ shard }: Replay, mode: LogMode): Steps<unknown> {
  return yield* query(`SELECT ${guardSetting(shard.dialect, 'log', mode)}`)
}

/**
 * Writes corrections, and returns what the copy has recorded for them. The user's triggers have already fired for these rows,
 * and must not change sharded rows twice. On SQLite they are dropped for this write and created again. Elsewhere they fire, but
 * in the mode `repair` the guard refuses their writes to sharded tables.
 */
function* correct(replay: Replay, rows: Change[]): Steps<Action[]> {
  const { dialect } = replay.shard
  const action = { rows, replaced: [] }
  if (dialect.name === 'sqlite') {
    const triggers = yield* query(`SELECT name, sql FROM sqlite_master WHERE type = 'trigger'
      AND tbl_name COLLATE NOCASE IN (${quoteNames(new Set(rows.map(({ table }) => table)))}) ORDER BY rowid`)
    for (const { name } of triggers)
      yield* query(`DROP TRIGGER main.${dialect.quote(String(name))}`)
    const written = yield* write(replay, action)
    for (const { sql } of triggers) yield* query(String(sql))
    return written
  }
  // A copy on Postgres skips the rows that triggers insert. So the triggers of those rows have not fired yet, and may do so
  // now.
  if (dialect.name === 'postgres' && rows.every(({ verb }) => verb === 'INSERT'))
    return yield* write(replay, action)
  yield* setMode(replay, 'repair')
  const written = yield* write(replay, action)
  yield* setMode(replay, 'copy')
  return written
}

function* reconcile(
  replay: Replay,
  expected: readonly Change[],
  own: readonly Action[],
): Steps<void> {
  let actual = own.flatMap(changesOf)
  for (let round = 0; ; round++) {
    const corrections = findCorrections(replay, expected, actual)
    const [first] = corrections
    if (first === undefined) return
    if (round === correctionsMax) {
      throw new ConfigurationError(
        `the triggers of "${replay.shard.name}" keep writing other rows to the broadcast table ${first.table} than those of the source; give all databases the same triggers, or set the values in the statement`,
      )
    }
    // The rows that Postgres has skipped come first, because their triggers may write the others.
    const inserts = corrections.filter(({ verb }) => verb === 'INSERT')
    const isPostgres = replay.shard.dialect.name === 'postgres'
    const rows = isPostgres && round === 0 && inserts.length > 0 ? inserts : corrections
    actual = [...actual, ...(yield* correct(replay, rows)).flatMap(changesOf)]
  }
}

function* replayRecorded(replay: Replay, actions: readonly Action[]): Steps<void> {
  const isSqlite = replay.shard.dialect.name === 'sqlite'
  let at = 0
  while (at < actions.length) {
    const action = actions[at] as Action
    const own = yield* write(replay, action)
    const direct = isSqlite ? own.slice(0, 1) : own
    const rowsOf = ({ rows, replaced }: Action): Change[] => [...rows, ...replaced]
    requireSameOldRows(rowsOf(action), direct.flatMap(rowsOf))
    const expected = [action]
    // On SQLite, the effects of AFTER triggers are logged as actions of their own. The copy has just produced its own, so the
    // matching actions of the source are only compared with them, and not written again.
    for (const effect of own.slice(direct.length)) {
      const next = actions[at + expected.length]
      if (next === undefined) break
      const [done] = effect.rows
      const [wanted] = next.rows
      if (done?.table !== wanted?.table || done?.verb !== wanted?.verb) break
      expected.push(next)
    }
    at += expected.length
    yield* reconcile(replay, expected.flatMap(changesOf), own)
  }
}

/**
 * On MySQL, the session must have the settings of the first row. Unless the actions are plain, the copy must be recording.
 * @throws {CopyDiffers}
 */
export function* replayActions(
  shard: Shard,
  recorder: Recorder,
  actions: readonly Action[],
): Steps<void> {
  const header = shard.dialect.name === 'mysql' ? firstHeader(actions) : undefined
  const replay: Replay = { shard, recorder, header, lastId: '0', checks: [] }
  try {
    if (arePlain(recorder, actions)) yield* writeOnMysql(replay, actions.flatMap(changesOf))
    else yield* replayRecorded(replay, actions)
  } catch (error) {
    throw isConflict(error) ? new CopyDiffers(actions[0]?.rows[0]?.table ?? '', error) : error
  }
  for (const check of replay.checks) yield* check()
}
