/**
 * Copies whole tables. This fills a new database, and serves where there are no row events: for a version that an older release or
 * a migration has written, for shards without triggers, and for a copy that differs.
 *
 * The final rows do not show how they came about. So there is one rule: a copy must not cascade into sharded rows, unless the
 * source is known to have made just that change.
 *
 * For example, the copy has plan 7 and the snapshot does not, and sharded subscriptions refer to it with ON DELETE CASCADE. If
 * the broadcast has deleted plan 7, `written` lists it, and the copy deletes it with its subscriptions. If a writer has
 * inserted it into this copy alone, `written` does not list it, and the snapshot is refused. `rewrites.ts` has examples of the
 * changes that the final rows hide altogether.
 */

import {
  ConfigurationError,
  InvalidArgumentError,
  StoreBusyError,
} from '../../../core/errors/errors.ts'
import { findColumns } from '../database/catalog.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import { digestOf } from '../guard/settings.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { readPosition } from '../migrate/journal.ts'
import type { Change, Image } from './recording/events.ts'
import { verbOf } from './recording/events.ts'
import {
  changesReferredValue,
  everyRow,
  isReferenced,
  isSameName,
  type Reference,
  readReferences,
} from './references.ts'
import { hasSameRows, type ReadOptions, readCopy, type TableCopy } from './rows.ts'
import { type BroadcastState, lockState, readState, type StoredState, writeState } from './state.ts'
import { writeCopies } from './write-copies.ts'

/** Tables in which rows may have changed in a way that their final values hide. */
export interface Rewrites {
  /** A primary key may have been assigned. */
  readonly rekeyed: readonly string[]
  /** A row may have taken the key that another has given up. */
  readonly shifted: readonly string[]
  /** A row may have been deleted and inserted again. */
  readonly refilled: readonly string[]
}

export interface Snapshot {
  readonly state: BroadcastState
  readonly copies: readonly TableCopy[]
  /** The `rowDigest` of each row that the source is known to have deleted or updated for this version. `any` allows all rows. */
  readonly written?: readonly string[] | 'any' | undefined
  readonly rewrites?: Rewrites | undefined
  /** The previous version in the source. */
  readonly before?: readonly TableCopy[] | undefined
}

export const rowDigest = (table: string, id: string): string => digestOf(`${table} ${id}`)

/** A table that has been dropped need not be named any more. */
export function* readCopies(
  { broadcast }: ShardSet,
  shard: Shard,
  { tables }: BroadcastState,
  options: ReadOptions = {},
): Steps<TableCopy[]> {
  const copies: TableCopy[] = []
  for (const table of tables) {
    const isNeeded = broadcast.includes(table) || (yield* findColumns(shard, table)).length > 0
    if (isNeeded) copies.push(yield* readCopy(shard, table, options))
  }
  return copies
}

export function* readSnapshot(
  set: ShardSet,
  shard: Shard,
): Steps<(Snapshot & { state: StoredState }) | undefined> {
  const state = yield* readState(shard)
  return state && { state, copies: yield* readCopies(set, shard, state), written: state.written }
}

/** The rows that differ, by their ids. A changed primary key shows as a deletion and an insertion. */
export function diffCopies(before: TableCopy, after: TableCopy): Map<string, Change> {
  const columns = after.fields.map(({ name }) => name)
  const imageOf = (row: readonly string[] | undefined): Image | undefined =>
    row && { header: { columns }, values: new Map(row.map((one, at) => [columns[at] ?? '', one])) }
  const changes = new Map<string, Change>()
  for (const id of new Set([...before.rows.keys(), ...after.rows.keys()])) {
    const old = before.rows.get(id)
    const next = after.rows.get(id)
    if (old && next && String(old) === String(next)) continue
    const verb = verbOf(old, next)
    changes.set(id, { table: after.table, verb, before: imageOf(old), after: imageOf(next) })
  }
  return changes
}

export const missingMigrationError = (database: string): Error =>
  new StoreBusyError(
    `"${database}" lacks an interrupted migration that changes broadcast tables; run the migrations again`,
  )

/** The journal writes the rows of a migration in order with the sharded rows that refer to them. */
export function* requireMigration(target: Shard, { migration }: BroadcastState): Steps<void> {
  if (migration !== undefined && (yield* readPosition(target)) < migration)
    throw missingMigrationError(target.name)
}

/**
 * Returns whether a copy that writes this change would delete or detach the rows that refer to it. An update does so only under
 * SET NULL or SET DEFAULT: CASCADE keeps them with their parent, and RESTRICT makes the write fail.
 */
function detaches(reference: Reference, change: Change): boolean {
  const { parent, onDelete, onUpdate = 'CASCADE' } = reference
  if (change.verb === 'DELETE') return isSameName(parent, change.table) && onDelete !== undefined
  return onUpdate !== 'CASCADE' && changesReferredValue(reference, change)
}

/**
 * Call it before the copy of one table is written. It makes two checks for each foreign key to the table, and each fails only
 * if rows outside the broadcast tables really refer to the rows in question:
 *
 *   1. The source may have changed keys, or deleted rows and inserted them again (`rewrites`), which a copy cannot repeat.
 *   2. The copy would delete or detach the children of a row that the source is not known to have written.
 *
 * @param present the rows that the copy has. `wanted` are those of the source.
 * @returns the rows to write.
 * @throws {InvalidArgumentError} from the first check.
 * @throws {ConfigurationError} from the second, or if the role cannot read the referring rows.
 */
export function* requireSafeCopy(
  set: ShardSet,
  target: Shard,
  {
    state,
    written,
    rewrites,
    before,
  }: Omit<Snapshot, 'copies' | 'state'> & { readonly state: Pick<BroadcastState, 'source'> },
  present: TableCopy,
  wanted: TableCopy,
): Steps<TableCopy> {
  const { table } = present
  const changes = [...diffCopies(present, wanted)]
  const isRefilled = rewrites?.refilled.includes(table) === true
  const isShifted = rewrites?.shifted.includes(table) === true
  if (present.rows.size === 0 || (changes.length === 0 && !isRefilled && !isShifted)) return wanted
  const references = yield* readReferences(target, [...set.broadcast, table])
  const reaches = (first: Reference, ids: readonly string[]): Steps<boolean> =>
    isReferenced(set, target, references, first, ids)
  const known = new Set(written)
  const expected = before?.find((copy) => copy.table === table)
  const rows = new Map(wanted.rows)
  for (const reference of references.filter(({ parent }) => isSameName(parent, table))) {
    // A new key shows as two changes, a deletion and an insertion, so a single change cannot be one.
    const isRekeyed = rewrites?.rekeyed.includes(table) && changes.length > 1
    const rewritten = isRekeyed ? changes.filter(([, { verb }]) => verb !== 'INSERT') : []
    // The difference does not show which rows were shifted or refilled, so all rows are suspect.
    const isHidden = isShifted || (isRefilled && reference.onDelete !== undefined)
    const ids = isHidden ? [everyRow] : rewritten.map(([id]) => id)
    if (yield* reaches(reference, ids)) {
      throw new InvalidArgumentError(
        `the broadcast changes primary keys of ${table}, or deletes and inserts its rows, and "${target.name}" cannot repeat that for ${reference.child} without row events; use an update or upsert. Or run it in broadcast(), outside a migration: install the whole guard, and make the copies equal`,
      )
    }
    const unknown = changes
      .filter(([id, change]) => detaches(reference, change) && !known.has(rowDigest(table, id)))
      .map(([id]) => id)
    if (written === 'any') continue
    try {
      const wouldCascade = yield* reaches(reference, unknown)
      if (!wouldCascade) continue
    } catch (error) {
      // Row security or a missing privilege hides what refers to these rows. If the source's previous rows are known, these are
      // not part of this broadcast, so they stay as they are.
      if (!(error instanceof ConfigurationError) || expected === undefined) throw error
      for (const id of unknown) rows.set(id, present.rows.get(id) ?? [])
      continue
    }
    throw new ConfigurationError(
      `the broadcast table ${table} has rows in "${target.name}" that differ from those in "${state.source}" (${unknown[0]}), and replacing them would cascade to ${reference.child}; broadcast those rows, or make the copies equal with each()`,
    )
  }
  return { ...wanted, rows }
}

export function reportDrift(set: ShardSet, target: Shard, table: string, source: string): void {
  const fields = { name: set.name, table, database: target.name, source }
  set.node.observer.event('shardCopyDiffered', fields)
}

/** Run it within `withSettings`. @returns `false` if the database already has this version. */
export function* applySnapshot(set: ShardSet, target: Shard, snapshot: Snapshot): Steps<boolean> {
  const { state, copies, before } = snapshot
  const current = yield* lockState(target, { ...state, tables: [] })
  if (current.version >= state.version) return false
  yield* requireMigration(target, state)
  // The rows then pass the user's BEFORE triggers unchanged. On MySQL, `withSettings` does that.
  if (target.dialect.name === 'postgres') yield* query("SET LOCAL holdfast.guard_log = 'snapshot'")
  yield* writeCopies(target, copies, function* (present, wanted) {
    const rows = yield* requireSafeCopy(set, target, snapshot, present, wanted)
    const expected = before?.find(({ table }) => table === present.table)
    if (expected && current.version === state.version - 1 && !hasSameRows(present, expected))
      reportDrift(set, target, present.table, state.source)
    return rows
  })
  yield writeState(target, state)
  return true
}
