/**
 * A changed primary key leaves the same rows as a deletion and an insertion, and a row that is deleted and inserted again looks
 * updated. Counting the rows that the statements inserted or deleted tells these apart.
 */
import type { SqlDialect } from '../../../ports/transaction.ts'
import { textLiteral } from '../../resharding/rows/row-sql.ts'
import { query } from '../../resharding/schema/engine.ts'
import { deletedRowsVariable, digestOf } from '../guard/settings.ts'
import type { Shard, Steps } from '../shard.ts'
import type { ShardSet } from '../shard-map.ts'

/** How many rows differ between two copies of a table, by primary key. */
export interface RowCounts {
  readonly added: number
  readonly removed: number
  readonly updated: number
}

/**
 * Returns how many more rows the statements replaced than the copies show: positive for reinserted rows, and negative for changed
 * primary keys. Call it once.
 */
export type CountSurplus = (counts: RowCounts) => Steps<number>

function* watchOnPostgres({ dialect }: Shard, table: string): Steps<CountSurplus> {
  const oid = `to_regclass(${textLiteral(dialect, dialect.quote(table))})`
  const select = `SELECT pg_stat_get_xact_tuples_inserted(${oid}) AS inserted, pg_stat_get_xact_tuples_deleted(${oid}) AS deleted`
  const [before] = yield* query(select)
  return function* ({ added, removed }) {
    const [after] = yield* query(select)
    const increase = (name: string): number => Number(after?.[name]) - Number(before?.[name])
    // Each counter includes attempts that were rolled back to a savepoint.
    return Math.min(increase('inserted') - added, increase('deleted') - removed)
  }
}

/** The guard's trigger counts the deletions. The server's own counters cover all tables together. */
function* watchOnMysql(_: Shard, table: string, set: ShardSet): Steps<CountSurplus> {
  function* countUpdates(): Steps<number> {
    return Number((yield* query("SHOW SESSION STATUS LIKE 'Handler_update'"))[0]?.Value)
  }
  yield* query(`SET ${deletedRowsVariable(set, table)} = 0`)
  const updatesBefore = yield* countUpdates()
  return function* ({ removed, updated }) {
    const [row] = yield* query(`SELECT ${deletedRowsVariable(set, table)} AS deleted`)
    const surplus = Number(row?.deleted) - removed
    // The trigger may be absent, and a cascade does not fire it. But each changed key takes an update.
    return surplus < 0 && (yield* countUpdates()) - updatesBefore <= updated ? 0 : surplus
  }
}

/** It counts insertions, because REPLACE fires no trigger for what it deletes. */
function* watchOnSqlite({ dialect }: Shard, table: string): Steps<CountSurplus> {
  const id = digestOf(table)
  yield* query('CREATE TEMP TABLE IF NOT EXISTS holdfast_inserted (id TEXT PRIMARY KEY, count INT)')
  yield* query(`INSERT OR REPLACE INTO holdfast_inserted VALUES ('${id}', 0)`)
  yield* query(`CREATE TEMP TRIGGER IF NOT EXISTS holdfast_count_${id} AFTER INSERT ON main.${dialect.quote(table)}
    BEGIN UPDATE holdfast_inserted SET count = count + 1 WHERE id = '${id}'; END`)
  return function* ({ added }) {
    yield* query(`DROP TRIGGER IF EXISTS holdfast_count_${id}`)
    const [row] = yield* query(`SELECT count FROM holdfast_inserted WHERE id = '${id}'`)
    return Number(row?.count) - added
  }
}

export const watchRows: Readonly<
  Record<SqlDialect, (shard: Shard, table: string, set: ShardSet) => Steps<CountSurplus>>
> = { postgres: watchOnPostgres, mysql: watchOnMysql, sqlite: watchOnSqlite }
