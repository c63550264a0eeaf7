/**
 * A changed primary key leaves the same rows as a deletion and an insertion, and a row that is deleted and inserted again looks
 * updated. Counting the rows that the statements inserted, deleted or gave a new key tells these apart. Likewise, a referenced
 * value can cascade and then disappear with its row, or change again.
 */

import type { SqlDialect } from '../../ports/transaction.ts'
import { textOf } from '../../primitives/join/runner.ts'
import type { Shard, Steps } from '../database/shard.ts'
import {
  changedValuesSql,
  keyHashSql,
  writtenLengthMax,
  writtenPrefix,
} from '../guard/row-counting.ts'
import { counterVariable, digestOf, postgresTriggerName } from '../guard/settings.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { textLiteral } from '../resharding/rows/row-sql.ts'
import { query } from '../resharding/schema/engine.ts'
import type { TableCopy } from './rows.ts'

export interface WatchedTable extends TableCopy {
  readonly referenced: readonly string[]
}

/** How many rows differ between two copies of a table, by primary key. */
export interface RowCounts {
  readonly added: number
  readonly removed: number
  readonly updated: number
  /** The differences in referenced columns, counted as the triggers do. */
  readonly replacedValues: number
  /** The referenced values in updated rows that are generated, so that the copies do not show them. */
  readonly generatedValues: number
}

/** What a comparison of the copies cannot show. */
export interface KeyChanges {
  readonly hasChangedKey: boolean
  /** A row has got the primary key that another row gave up, by a deletion or an update. */
  readonly hasReusedKey: boolean
  /** A referenced column has had a value that neither copy shows. */
  readonly hasIntermediateValue: boolean
  /** Some rows changed while foreign keys were switched off. */
  readonly hasUnenforcedChange: boolean
  /** The `keyHashSql` of at least each row that was written and looks unchanged, if they are known. */
  readonly written: readonly string[] | undefined
}

/** What the triggers have counted. */
interface Observed {
  readonly changedKeys: number
  readonly changedValues: number
  readonly hasUnenforcedChange: boolean
  /** Foreign keys were off for every deletion, so a reinsertion amounts to an update. */
  readonly isReload: boolean
  readonly written: KeyChanges['written']
}

/** The text of another key can depend on the settings of the session. */
const hasPlainKey = ({ fields, primaryKey }: TableCopy): boolean =>
  primaryKey.every((key) =>
    fields.some(
      ({ name, type }) => name === key && /^(\w*int(eger)?|\w*char\w*|\w*text|uuid)\b/.test(type),
    ),
  )

const splitList = (list: unknown): string[] | undefined =>
  list == null ? undefined : textOf(list).split(',').slice(1)

/** Call it after the statements, on SQLite only once. */
export type ReadKeyChanges = (counts: RowCounts) => Steps<KeyChanges>

/**
 * @param surplus how many more rows the statements deleted than the copies show. It reveals a changed key that no trigger counted,
 * unless that key was reused.
 */
function classify(
  { added, removed, replacedValues, generatedValues }: RowCounts,
  surplus: number,
  { changedKeys, changedValues, hasUnenforcedChange, isReload, written }: Observed,
): KeyChanges {
  const explained = replacedValues + (removed === 0 ? generatedValues : 0)
  return {
    hasIntermediateValue: changedValues > explained,
    hasUnenforcedChange: hasUnenforcedChange || isReload,
    written,
    hasChangedKey: changedKeys > 0 || (surplus < 0 && added > 0 && removed > 0),
    hasReusedKey: surplus + changedKeys > 0 && !(isReload && changedKeys === 0),
  }
}

/** Whatever switches foreign keys off also silences the guard's trigger, which then counts fewer changes than the copies show. */
function* watchOnPostgres(
  { dialect }: Shard,
  copy: TableCopy,
  set: ShardSet,
): Steps<ReadKeyChanges> {
  const { table, primaryKey } = copy
  const oid = `to_regclass(${textLiteral(dialect, dialect.quote(table))})`
  const counters = ['inserted', 'deleted', 'updated'].map(
    (name) => `sum(pg_stat_get_xact_tuples_${name}(id)) AS ${name}`,
  )
  const variables = (['deleted', 'changed_keys', 'changed_values'] as const).map(
    (name) =>
      `current_setting('${counterVariable(dialect, set, table, name)}', true) AS guard_${name}`,
  )
  const select = `SELECT ${counters}, ${variables}, count(*) AS relations,
      (SELECT ctid::text FROM pg_trigger WHERE tgrelid = ${oid} AND tgname = '${postgresTriggerName(set)}' AND tgenabled = 'O') AS guard_version
    FROM (SELECT ${oid} AS id UNION SELECT relid FROM pg_partition_tree(${oid})) AS tree`
  const [before] = yield* query(select)
  return function* (counts) {
    const [after] = yield* query(select)
    const increase = (name: string): number => Number(after?.[name]) - Number(before?.[name])
    const [inserted, deleted] = [increase('inserted'), increase('deleted')]
    // The server's counters include attempts that were rolled back to a savepoint.
    const surplus = Math.min(inserted - counts.added, deleted - counts.removed)
    const changedKeys = increase('guard_changed_keys') || (surplus < 0 ? increase('updated') : 0)
    const changedValues = increase('guard_changed_values')
    const isGuarded = set.guard !== false && before?.guard_version != null
    const hasUncounted =
      increase('guard_deleted') + changedKeys < counts.removed ||
      (inserted === counts.added && changedKeys === 0 && changedValues < counts.replacedValues)
    // Rows that this transaction has written are no older than it is.
    const written =
      hasPlainKey(copy) && surplus + changedKeys + changedValues !== 0
        ? yield* query(
            `SELECT ${keyHashSql(dialect, primaryKey)} AS hash FROM ${dialect.quote(table)} WHERE age(xmin) <= 0`,
          )
        : undefined
    // DISABLE TRIGGER USER silences the guard too, but leaves foreign keys on.
    const wasEnabled =
      isGuarded && before?.guard_version === after?.guard_version && Number(after?.relations) === 1
    const changes = classify(counts, surplus, {
      written: written?.map(({ hash }) => textOf(hash)),
      isReload: wasEnabled && surplus > 0 && increase('guard_deleted') === 0,
      changedKeys,
      changedValues,
      hasUnenforcedChange: isGuarded && hasUncounted,
    })
    // To counters and triggers, an update that moves a row to another partition is a deletion and an insertion.
    const mayHaveMoved = Number(after?.relations) > 1 && inserted > 0 && deleted > 0
    return mayHaveMoved ? { ...changes, hasChangedKey: true } : changes
  }
}

/** The guard's triggers count the rows. The server's own counters cover all tables together. */
function* watchOnMysql({ dialect }: Shard, copy: TableCopy, set: ShardSet): Steps<ReadKeyChanges> {
  const { table, primaryKey } = copy
  function* readStatus(name: string): Steps<number> {
    return Number((yield* query(`SHOW SESSION STATUS LIKE 'Handler_${name}'`))[0]?.Value)
  }
  const names = [
    'inserted',
    'deleted',
    'changed_keys',
    'changed_values',
    'unenforced',
    'unenforced_deleted',
  ] as const
  const variables = names.map((name) => counterVariable(dialect, set, table, name))
  const list = counterVariable(dialect, set, table, 'written')
  const prefix = hasPlainKey(copy) ? `'${writtenPrefix(primaryKey)}'` : 'NULL'
  yield* query(`SET ${variables.map((variable) => `${variable} = 0`)}, ${list} = ${prefix}`)
  const updatesBefore = yield* readStatus('update')
  const deletesBefore = yield* readStatus('delete')
  return function* (counts) {
    const [row] = yield* query(
      `SELECT ${names.map((name, at) => `${variables[at]} AS ${name}`)}, ${list} AS written`,
    )
    const [
      inserted = 0,
      deleted = 0,
      changedKeys = 0,
      changedValues = 0,
      unenforced = 0,
      unenforcedDeleted = 0,
    ] = names.map((name) => Number(row?.[name]))
    const observed = {
      changedKeys,
      changedValues,
      hasUnenforcedChange: unenforced > 0,
      written: splitList(row?.written),
      isReload: unenforcedDeleted >= Math.max(1, deleted, inserted - counts.added + counts.removed),
    }
    // A cascade fires no trigger, but never inserts. Without any deletion, surplus insertions were rolled back.
    if (inserted > 0 && (yield* readStatus('delete')) > deletesBefore)
      return classify(counts, inserted - counts.added, observed)
    // With only the trigger of deletions, a reinserted row would make up for a changed key.
    const hashes =
      inserted === 0 && changedKeys === 0 && counts.added > 0 ? (observed.written ?? []) : []
    const kept =
      hashes.length > 0
        ? yield* query(
            `SELECT 1 FROM ${dialect.quote(table)} WHERE ${keyHashSql(dialect, primaryKey)} IN (${hashes.map(Number)})`,
          )
        : []
    const surplus = deleted - counts.removed
    if (kept.length > Math.max(0, surplus))
      return classify(counts, surplus, { ...observed, changedKeys: 1 })
    // The triggers of insertions and updates may be absent, or all of them. But each changed key takes an update.
    const hasSpareUpdates =
      surplus !== 0 && (yield* readStatus('update')) - updatesBefore > counts.updated
    const hasUncountedDeletions = surplus < 0 && changedKeys === 0 && !hasSpareUpdates
    const written = surplus > 0 && hasSpareUpdates ? undefined : observed.written
    return classify(counts, hasUncountedDeletions ? 0 : surplus, { ...observed, written })
  }
}

/** It counts insertions, because REPLACE fires no trigger for what it deletes. A transaction cannot switch foreign keys off. */
function* watchOnSqlite(
  { dialect }: Shard,
  { table, primaryKey, referenced }: WatchedTable,
): Steps<ReadKeyChanges> {
  const { quote } = dialect
  const id = digestOf(table)
  const differs = (name: string): string => `NEW.${name} IS NOT OLD.${name} COLLATE BINARY`
  const hasNewKey = `(${primaryKey.map(quote).map(differs).join(' OR ')})`
  const assignments = {
    INSERT: 'inserted = inserted + 1',
    UPDATE: `changed_keys = changed_keys + ${hasNewKey}, changed_values = changed_values + (NOT ${hasNewKey}) * (${changedValuesSql(referenced.map(quote), differs)})`,
  }
  yield* query(
    'CREATE TEMP TABLE IF NOT EXISTS holdfast_counts (id TEXT PRIMARY KEY, inserted INT, changed_keys INT, changed_values INT, written TEXT)',
  )
  yield* query(`INSERT OR REPLACE INTO holdfast_counts VALUES ('${id}', 0, 0, 0, '')`)
  const record = `written = iif(length(written) < ${writtenLengthMax}, written || ',' || ${keyHashSql(dialect, primaryKey, 'NEW.')}, NULL)`
  for (const [event, assignment] of Object.entries(assignments)) {
    yield* query(`CREATE TEMP TRIGGER IF NOT EXISTS holdfast_${event}_${id} AFTER ${event} ON main.${quote(table)}
      BEGIN UPDATE holdfast_counts SET ${assignment}, ${record} WHERE id = '${id}'; END`)
  }
  return function* (counts) {
    for (const event of Object.keys(assignments))
      yield* query(`DROP TRIGGER IF EXISTS holdfast_${event}_${id}`)
    const [row] = yield* query(`SELECT * FROM holdfast_counts WHERE id = '${id}'`)
    return classify(counts, Number(row?.inserted) - counts.added, {
      changedKeys: Number(row?.changed_keys),
      changedValues: Number(row?.changed_values),
      hasUnenforcedChange: false,
      isReload: false,
      written: splitList(row?.written),
    })
  }
}

export const watchRows: Readonly<
  Record<SqlDialect, (shard: Shard, table: WatchedTable, set: ShardSet) => Steps<ReadKeyChanges>>
> = { postgres: watchOnPostgres, mysql: watchOnMysql, sqlite: watchOnSqlite }
