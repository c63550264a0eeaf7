/**
 * A changed primary key leaves the same rows as a deletion and an insertion. The engine's counters of changed rows can tell them
 * apart.
 */
import { query } from '../../resharding/schema/engine.ts'
import { guardChangesOnSqlite } from '../guard/transaction.ts'
import type { Shard, Steps } from '../shard.ts'
import type { ShardSet } from '../shard-map.ts'

/** Returns whether the statements since then must have updated a primary key, given how many keys they removed or added. */
export type HasUpdatedKey = (keysChanged: number) => Steps<boolean>

/** SQLite counts only all changes together, and MySQL only all tables. */
function* readCounters({ dialect }: Shard, table: string): Steps<[number, number]> {
  if (dialect.name === 'mysql') {
    const rows = yield* query(
      "SHOW SESSION STATUS WHERE Variable_name IN ('Handler_delete', 'Handler_update')",
    )
    const of = (name: string) => Number(rows.find((row) => row.Variable_name === name)?.Value)
    return [of('Handler_update'), of('Handler_delete')]
  }
  const oid = `to_regclass('${dialect.quote(table)}')`
  const [row] = yield* query(
    dialect.name === 'sqlite'
      ? 'SELECT total_changes() AS updates, 0 AS deletes'
      : `SELECT pg_stat_get_xact_tuples_updated(${oid}) AS updates, pg_stat_get_xact_tuples_deleted(${oid}) AS deletes`,
  )
  return [Number(row?.updates), Number(row?.deletes)]
}

/** It can miss an updated key among other changes. Postgres does not count TRUNCATE as a deletion. */
export function* watchKeyUpdates(set: ShardSet, shard: Shard, table: string): Steps<HasUpdatedKey> {
  const [updatesBefore, deletesBefore] = yield* readCounters(shard, table)
  return function* (keysChanged) {
    const [updates, deletes] = yield* readCounters(shard, table)
    if (shard.dialect.name === 'sqlite')
      return updates - updatesBefore - guardChangesOnSqlite(set, shard) < keysChanged
    return updates > updatesBefore && deletes === deletesBefore
  }
}
