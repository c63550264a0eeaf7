/**
 * Deletes one kind of a namespace's data from SQL tables. The row of a name goes last, so a repeat finds what a crash has left.
 */
import { joinedNamesSpace } from '../../../core/ports/queue-store.ts'
import type { CollectionKind } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../names.ts'
import { loadForeignTest } from './sql-owners.ts'
import { prefixRange, type SqlStore, type Value } from './sql-store.ts'

/** Tables without their prefix, in the order of deletion, each with a condition that has one parameter. */
export type Deletions = readonly (readonly [table: string, condition: string])[]

const rowsMax = 20_000
const deleteWhere = (condition: string, ...tables: string[]): Deletions =>
  tables.map((table) => [table, condition])

/** Only SQLite has these tables. Postgres has indexes of some of these names. */
const queueStates: Deletions = [
  ['queue_in_flight', 'number in (select number from holdfast_queue_message where queue = ?)'],
  ...deleteWhere(
    'queue = ?',
    'queue_ready',
    'queue_delayed',
    'queue_lane',
    'queue_parked',
    'queue_dead',
  ),
]
const queueDeletions = (dialect: SqlStore['dialect']): Deletions => [
  ...(dialect === 'sqlite' ? queueStates : deleteWhere('queue = ?', 'queue_key')),
  ...deleteWhere('queue = ?', 'queue_message', 'queue_seen', 'queue_consumer'),
  ['queue', 'id = ?'],
]
const logDeletions: Deletions = [
  ...deleteWhere(
    'group_id in (select id from holdfast_log_group where log = ?)',
    'log_member',
    'log_claim',
  ),
  ['log_group', 'abs(log) = ?'],
  ...deleteWhere('log = ?', 'log_entry', 'log_partition'),
  ['log', 'id = ?'],
]

/** The remembered ids on MariaDB have no namespace, and stay until they expire. */
const recordTables = {
  sqlite: ['document', 'document_addition'],
  postgres: ['record', 'record_addition'],
  mysql: ['record'],
}

export async function clearSqlSpace(store: SqlStore, space: string): Promise<void> {
  for (const table of recordTables[store.dialect])
    await deleteRows(store, table, 'space = ?', [scopeOf(store.namespace, space)])
}

/** @param jobDeletions their parameter is the scope of a job name. */
export async function clearSql(
  store: SqlStore,
  kind: CollectionKind,
  jobDeletions: Deletions,
): Promise<void> {
  const { dialect, namespace } = store
  if (kind === 'records') {
    // The move marker is kept.
    const values = [...prefixRange(scopeOf(namespace, '')), scopeOf(namespace, joinedNamesSpace)]
    for (const table of recordTables[dialect])
      await deleteRows(store, table, 'space > ? and space < ? and space <> ?', values)
    return
  }
  const [table, id, deletions] = (
    {
      jobs: ['holdfast_job_name', 'scope', [...jobDeletions, ['job_name', 'scope = ?']]],
      queues: ['holdfast_queue', 'id', queueDeletions(dialect)],
      logs: ['holdfast_log', 'id', logDeletions],
    } as const
  )[kind]
  const select = `select ${id} as id, name from ${table} where`
  const names = await (kind === 'jobs' || dialect === 'sqlite'
    ? store.queryIfExists(table, `${select} namespace = ?`, [namespace])
    : store.queryIfExists(table, `${select} name >= ? and name < ?`, prefixRange(`${namespace}:`)))
  const isForeign = await loadForeignTest(store)
  for (const row of names) {
    if (isForeign(kind, String(row.name).slice(namespace.length + 1))) continue
    for (const [name, condition] of deletions)
      await deleteRows(store, name, condition, [row.id as Value])
  }
}

export async function deleteRows(
  store: SqlStore,
  name: string,
  condition: string,
  values: readonly Value[],
): Promise<void> {
  const table = `holdfast_${name}`
  if (!(await store.has(table))) return
  const text = {
    sqlite: `delete from ${table} where ${condition}`,
    mysql: `delete from ${table} where ${condition} limit ${rowsMax}`,
    postgres: `delete from ${table} where ctid = any(array(select ctid from ${table} where ${condition} limit ${rowsMax}))`,
  }[store.dialect]
  for (let removed = rowsMax; removed >= rowsMax;) removed = await store.change(text, values)
}

export function clearSqlCache(store: SqlStore): Promise<void> {
  const space = store.dialect === 'postgres' ? 'space collate "C"' : 'space'
  const range = prefixRange(scopeOf(store.namespace, ''))
  return deleteRows(store, 'cache', `${space} >= ? and ${space} < ?`, range)
}
