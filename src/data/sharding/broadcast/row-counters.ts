/**
 * A changed primary key leaves the same rows as a deletion and an insertion, and a row that is deleted and inserted again looks
 * updated. Counting the rows that the statements inserted, deleted or gave a new key tells these apart.
 */
import type { SqlDialect } from '../../../ports/transaction.ts'
import { textLiteral } from '../../resharding/rows/row-sql.ts'
import { query } from '../../resharding/schema/engine.ts'
import { counterVariable, digestOf } from '../guard/settings.ts'
import type { Shard, Steps } from '../shard.ts'
import type { ShardSet } from '../shard-map.ts'
import type { TableCopy } from './rows.ts'

/** How many rows differ between two copies of a table, by primary key. */
export interface RowCounts {
  readonly added: number
  readonly removed: number
  readonly updated: number
}

/** What a comparison of the copies cannot show. */
export interface KeyChanges {
  readonly hasChangedKey: boolean
  /** A row has got the primary key that another row gave up, by a deletion or an update. */
  readonly hasReusedKey: boolean
}

/** Call it once, after the statements. */
export type ReadKeyChanges = (counts: RowCounts) => Steps<KeyChanges>

/**
 * @param surplus how many more rows the statements deleted than the copies show. It reveals a changed key that no trigger counted,
 * unless that key was reused.
 */
function classify({ added, removed }: RowCounts, surplus: number, changedKeys: number): KeyChanges {
  return {
    hasChangedKey: changedKeys > 0 || (surplus < 0 && added > 0 && removed > 0),
    hasReusedKey: surplus + changedKeys > 0,
  }
}

/** The guard's trigger counts the changed keys, except in a migration. */
function* watchOnPostgres(
  { dialect }: Shard,
  { table }: TableCopy,
  set: ShardSet,
): Steps<ReadKeyChanges> {
  const oid = `to_regclass(${textLiteral(dialect, dialect.quote(table))})`
  const counters = ['inserted', 'deleted', 'updated'].map(
    (name) => `sum(pg_stat_get_xact_tuples_${name}(id)) AS ${name}`,
  )
  const select = `SELECT ${counters}, count(*) AS relations, current_setting('${counterVariable(dialect, set, table, 'changed_keys')}', true) AS keys
    FROM (SELECT ${oid} AS id UNION SELECT relid FROM pg_partition_tree(${oid})) AS tree`
  const [before] = yield* query(select)
  return function* (counts) {
    const [after] = yield* query(select)
    const increase = (name: string): number => Number(after?.[name]) - Number(before?.[name])
    const [inserted, deleted] = [increase('inserted'), increase('deleted')]
    // The server's counters include attempts that were rolled back to a savepoint.
    const surplus = Math.min(inserted - counts.added, deleted - counts.removed)
    const changedKeys = increase('keys') || (surplus < 0 ? increase('updated') : 0)
    const changes = classify(counts, surplus, changedKeys)
    // To counters and triggers, an update that moves a row to another partition is a deletion and an insertion.
    const mayHaveMoved = Number(after?.relations) > 1 && inserted > 0 && deleted > 0
    return mayHaveMoved ? { ...changes, hasChangedKey: true } : changes
  }
}

/** The guard's triggers count the rows. The server's own counters cover all tables together. */
function* watchOnMysql(
  { dialect }: Shard,
  { table }: TableCopy,
  set: ShardSet,
): Steps<ReadKeyChanges> {
  function* readStatus(name: string): Steps<number> {
    return Number((yield* query(`SHOW SESSION STATUS LIKE 'Handler_${name}'`))[0]?.Value)
  }
  const names = ['inserted', 'deleted', 'changed_keys'] as const
  const variables = names.map((name) => counterVariable(dialect, set, table, name))
  yield* query(`SET ${variables.map((variable) => `${variable} = 0`)}`)
  const updatesBefore = yield* readStatus('update')
  const deletesBefore = yield* readStatus('delete')
  return function* (counts) {
    const [row] = yield* query(`SELECT ${names.map((name, at) => `${variables[at]} AS ${name}`)}`)
    const [inserted = 0, deleted = 0, changedKeys = 0] = names.map((name) => Number(row?.[name]))
    // A cascade fires no trigger, but never inserts. Without any deletion, surplus insertions were rolled back.
    if (inserted > 0 && (yield* readStatus('delete')) > deletesBefore)
      return classify(counts, inserted - counts.added, changedKeys)
    const surplus = deleted - counts.removed
    // The triggers may be absent. But each changed key takes an update.
    const hasUncountedDeletions =
      surplus < 0 &&
      changedKeys === 0 &&
      (yield* readStatus('update')) - updatesBefore <= counts.updated
    return classify(counts, hasUncountedDeletions ? 0 : surplus, changedKeys)
  }
}

/** It counts insertions, because REPLACE fires no trigger for what it deletes. */
function* watchOnSqlite(
  { dialect: { quote } }: Shard,
  { table, primaryKey }: TableCopy,
): Steps<ReadKeyChanges> {
  const id = digestOf(table)
  const differences = primaryKey
    .map(quote)
    .map((name) => `NEW.${name} IS NOT OLD.${name} COLLATE BINARY`)
  const events = {
    inserted: `INSERT ON main.${quote(table)}`,
    changed_keys: `UPDATE ON main.${quote(table)} WHEN ${differences.join(' OR ')}`,
  }
  yield* query(
    'CREATE TEMP TABLE IF NOT EXISTS holdfast_counts (id TEXT PRIMARY KEY, inserted INT, changed_keys INT)',
  )
  yield* query(`INSERT OR REPLACE INTO holdfast_counts VALUES ('${id}', 0, 0)`)
  for (const [counter, event] of Object.entries(events)) {
    yield* query(`CREATE TEMP TRIGGER IF NOT EXISTS holdfast_${counter}_${id} AFTER ${event}
      BEGIN UPDATE holdfast_counts SET ${counter} = ${counter} + 1 WHERE id = '${id}'; END`)
  }
  return function* (counts) {
    for (const counter of Object.keys(events))
      yield* query(`DROP TRIGGER IF EXISTS holdfast_${counter}_${id}`)
    const [row] = yield* query(`SELECT * FROM holdfast_counts WHERE id = '${id}'`)
    return classify(counts, Number(row?.inserted) - counts.added, Number(row?.changed_keys))
  }
}

export const watchRows: Readonly<
  Record<SqlDialect, (shard: Shard, copy: TableCopy, set: ShardSet) => Steps<ReadKeyChanges>>
> = { postgres: watchOnPostgres, mysql: watchOnMysql, sqlite: watchOnSqlite }
