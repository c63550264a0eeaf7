/**
 * The state of the broadcast tables in one database: a row of `holdfast_shard` under a scope of its own.
 *
 * Only the source changes the state, and each change raises the version. Another database gets a newer state together with
 * its rows, in one transaction. So at most one database names itself as the source, also while that role is handed over.
 */
import type { Statement } from '../database/dialects.ts'
import type { Shard, Steps } from '../database/shard.ts'

export interface BroadcastState {
  readonly version: number
  readonly source: string
  /** The databases that hold copies, with the source. */
  readonly members: readonly string[]
  readonly tables: readonly string[]
  /** The position in the journal of the last migration that wrote the tables. Every member took part in it. */
  readonly migration?: number | undefined
}

const scopeOf = ({ scope }: Shard): string => `${scope} broadcast`
const encodeLists = ({ members, tables, migration }: BroadcastState): string =>
  JSON.stringify({ members, tables, migration })

export function* readState(shard: Shard, isLocking = false): Steps<BroadcastState | undefined> {
  const lock = isLocking && shard.dialect.name !== 'sqlite' ? ' FOR UPDATE' : ''
  const text = `SELECT version, name, scanned FROM holdfast_shard WHERE scope = ?${lock}`
  const [row] = (yield { ...shard.sql(text, scopeOf(shard)), readsLatest: isLocking }).rows
  if (row === undefined) return undefined
  const { members, tables, migration } = JSON.parse(String(row.scanned))
  return { version: Number(row.version), source: String(row.name), members, tables, migration }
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

export const writeState = (shard: Shard, state: BroadcastState): Statement => ({
  ...shard.sql(
    `UPDATE holdfast_shard SET version = ${state.version}, name = ?, scanned = ? WHERE scope = ?`,
    state.source,
    encodeLists(state),
    scopeOf(shard),
  ),
  readsLatest: true,
})
