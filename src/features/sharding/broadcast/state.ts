/**
 * The state of the broadcast tables in one database: a row of `holdfast_shard` under a scope of its own.
 *
 * Only the source changes the state, and each change raises the version. Another database gets a newer state together with
 * its rows, in one transaction. So at most one database names itself as the source, also while that role is handed over.
 */
import type { Row, Statement } from '../database/dialects.ts'
import type { Shard, Steps } from '../database/shard.ts'

export interface BroadcastState {
  readonly version: number
  readonly source: string
  /** The databases that hold copies, with the source. */
  readonly members: readonly string[]
  readonly tables: readonly string[]
  /** The version at which a mover last set the members. It fences an earlier mover. */
  readonly membersAt?: number | undefined
  /** The position in the journal of the last migration that wrote the tables. Every member took part in it. */
  readonly migration?: number | undefined
  /** For the mover: the `last` version that has cascaded. It holds only while `knownAt` is the version. */
  readonly cascades?: { readonly last: number; readonly knownAt: number } | undefined
}

/** How this version came from the one before. Absent in versions that 0.5 or an earlier release wrote. */
export interface Changes {
  /** Set if the row log of the source has its events: their number, and the `shapesDigest` of their tables. */
  readonly log?: { readonly count: number; readonly shapes: string } | undefined
  /** Otherwise, the `written` of its snapshot. */
  readonly written?: readonly string[] | undefined
}

export type StoredState = BroadcastState & Changes

const scopeOf = ({ scope }: Shard): string => `${scope} broadcast`
const encodeLists = (
  { members, tables, membersAt, migration, cascades }: BroadcastState,
  changes?: Changes,
): string => JSON.stringify({ members, tables, membersAt, migration, cascades, ...changes })

function* selectState(
  shard: Shard,
  lock: string,
  columns: readonly string[] = [],
): Steps<{ state: StoredState; row: Row } | undefined> {
  const from = shard.sql('FROM holdfast_shard WHERE scope = ?', scopeOf(shard))
  const text = `SELECT ${['version', 'name', 'scanned', ...columns]} ${from.text}${shard.dialect.name === 'sqlite' ? '' : lock}`
  const [row] = (yield { ...from, text, readsLatest: lock !== '', allowsPartialCatalog: true }).rows
  if (row === undefined) return undefined
  const lists: Omit<StoredState, 'version' | 'source'> = JSON.parse(String(row.scanned))
  const head = { version: Number(row.version), source: String(row.name) }
  return { row, state: { ...lists, ...head } }
}

export function* readState(shard: Shard, isLocking = false): Steps<StoredState | undefined> {
  return (yield* selectState(shard, isLocking ? ' FOR UPDATE' : ''))?.state
}

/** Locks the state, and selects further expressions in the same round trip. They must contain no `?`. */
export const lockStateWith = (
  shard: Shard,
  columns: readonly string[],
): ReturnType<typeof selectState> => selectState(shard, ' FOR UPDATE', columns)

/** Keeps broadcasts out of this database until the transaction ends. None can commit without it. */
export function* shareState(shard: Shard): Steps<StoredState | undefined> {
  const lock = shard.dialect.name === 'mysql' ? ' LOCK IN SHARE MODE' : ' FOR SHARE'
  return (yield* selectState(shard, lock))?.state
}

/**
 * Locks the state of this database.
 * @param initial is stored if it has none.
 */
export function* lockState(shard: Shard, initial: BroadcastState): Steps<BroadcastState> {
  const existing = yield* readState(shard, true)
  if (existing !== undefined) return existing
  const into = "holdfast_shard (scope, name, placement, version, scanned) VALUES (?, ?, '', 0, ?)"
  // INSERT IGNORE takes a shared lock on an existing row, and two holders of it would deadlock in the read below.
  const insert =
    shard.dialect.name === 'mysql'
      ? `INSERT INTO ${into} ON DUPLICATE KEY UPDATE version = version`
      : shard.dialect.insertMissing(into)
  yield shard.sql(insert, scopeOf(shard), initial.source, encodeLists(initial))
  return (yield* readState(shard, true)) ?? initial
}

export const writeState = (shard: Shard, state: BroadcastState, changes?: Changes): Statement => ({
  ...shard.sql(
    `UPDATE holdfast_shard SET version = ${state.version}, name = ?, scanned = ? WHERE scope = ?`,
    state.source,
    encodeLists(state, changes),
    scopeOf(shard),
  ),
  readsLatest: true,
})
