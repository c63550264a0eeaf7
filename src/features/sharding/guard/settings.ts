/**
 * The variables with which a fence tells the guard's triggers what a transaction may write.
 *
 *   keys     the tag of the shards, then the keys: none in a broadcast. Without it the triggers do nothing.
 *   tables   the table shards that the keys imply, or `*` if the caller has checked the table keys.
 *   recent   table keys whose table only JavaScript can compute. The triggers append to it, and move it to `earlier` when it
 *            grows long, so that a bulk insert does not copy the whole list for each row. In a broadcast, the shard keys of
 *            the rows that triggers insert.
 *   log      the `LogMode` of a broadcast that is recorded. Its events get `scope` and `version`.
 *   moving   the tag of the shards, if the triggers are to log the changed rows for the mover.
 */

import { textHash } from '../../services/hashing/half-sip-hash.ts'
import type { Dialect } from '../database/dialects.ts'
import { textLiteral } from '../database/literals.ts'
import { type CanonicalKey, keySeparator, keyText } from '../map/shard-key.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { tableIndex } from '../map/table-shards.ts'

export type Variable =
  'keys' | 'tables' | 'recent' | 'earlier' | 'moving' | 'log' | 'scope' | 'version'

/** No key contains this, because its parts are not empty. */
export const listSeparator: string = keySeparator.repeat(2)

/** An assignment for `SET` on MySQL, where variables outlast the transaction. The driver's own transactions end with it. */
export const clearGuardOnMysql = '@holdfast_guard_keys = NULL, @holdfast_guard_moving = NULL'

export const clearGuardSql = ({ name }: Dialect): string =>
  name === 'mysql'
    ? `SET ${clearGuardOnMysql}`
    : "SELECT set_config('holdfast.guard_keys', '', true)"

/** SQLite has no variables, so the connection keeps them in a temporary table. */
export const createSqliteVariables =
  'CREATE TEMP TABLE IF NOT EXISTS holdfast_guard (name TEXT, value TEXT, PRIMARY KEY (name, value)) WITHOUT ROWID'

const hash = textHash()

export const digestOf = (text: string): string => hash(text).high.toString(16).padStart(8, '0')

/** Tells apart sets of shards in one database. */
export const guardTag = ({ name }: ShardSet): string => digestOf(name)

/** A value of `keys` for a migration's writes to other tables. Only the triggers of broadcast tables run, and they refuse every row. */
export const readOnlyCopies = (set: ShardSet): string => `-${guardTag(set)}`

/** Triggers fire in the order of their names. The capital puts ours before "RI_…", which would report a missing parent. */
export const postgresTriggerName = (set: ShardSet): string => `Holdfast_guard_${guardTag(set)}`

/**
 * The part that a transaction has in a broadcast. `alone` is a source without other databases. `repair` is a copy that corrects
 * what its triggers have written to broadcast tables.
 */
export type LogMode = 'source' | 'alone' | 'copy' | 'repair'

export function isLogMode(set: ShardSet, dialect: Dialect, modes: readonly LogMode[]): string {
  const keys = readVariable(dialect, 'keys')
  const list = modes.map((mode) => `'${mode}'`)
  return `(coalesce(${keys}, '') = '${guardTag(set)}${listSeparator}' AND coalesce(${readVariable(dialect, 'log')}, '') IN (${list}))`
}

/** Within triggers, this is the time at which the outermost statement began. */
const mysqlStatementTime = 'CAST(UTC_TIMESTAMP(6) AS BINARY)'

/** In how many triggers of broadcast tables a write runs. An error can leave the count raised, so it holds for one statement. */
export const mysqlDepth: { readonly read: string; add(step: number): string } = {
  read: `IF(@holdfast_guard_time <=> ${mysqlStatementTime}, @holdfast_guard_depth, 0)`,
  add: (step) =>
    `SET @holdfast_guard_depth = ${mysqlDepth.read} + ${step}, @holdfast_guard_time = ${mysqlStatementTime};`,
}

export function readVariable({ name: dialect }: Dialect, name: Variable): string {
  if (dialect === 'postgres') return `current_setting('holdfast.guard_${name}', true)`
  if (dialect === 'mysql') return `CAST(@holdfast_guard_${name} AS BINARY)`
  return `(SELECT group_concat(value, '') FROM holdfast_guard WHERE name = '${name}')`
}

function impliedTables({ tableShards }: ShardSet, key: CanonicalKey): string[] {
  return [...tableShards.values()].flatMap((shards) => {
    const tableKey = shards.inShardKey?.map((at) => key[at] ?? '')
    try {
      return tableKey ? (shards.names[tableIndex(shards, tableKey)] ?? []) : []
    } catch {
      return [] // a key that the rule rejects may still write other tables
    }
  })
}

/**
 * Returns expressions for the select list of a fence, or none if the guard is off. They contain no `?`. A later fence of the
 * transaction replaces the keys, so pass all of them. On SQLite they are rows for the table of variables.
 * @param areTablesChecked whether the caller puts each row into its physical table, as the pool does.
 */
export function guardSettings(
  set: ShardSet,
  dialect: Dialect,
  keys: readonly CanonicalKey[],
  areTablesChecked: boolean,
): string[] {
  return guardValues(set, keys, areTablesChecked).map(([name, value]) =>
    guardSetting(dialect, name, value),
  )
}

export function guardSetting(dialect: Dialect, name: Variable, value: string): string {
  const literal = textLiteral(dialect, value)
  if (dialect.name === 'sqlite') return `('${name}', ${literal})`
  if (dialect.name === 'mysql') return `(@holdfast_guard_${name} := ${literal}) AS guard_${name}`
  return `set_config('holdfast.guard_${name}', ${literal.replaceAll('?', '\\077')}, true) AS guard_${name}`
}

export function guardValues(
  set: ShardSet,
  keys: readonly CanonicalKey[],
  areTablesChecked: boolean,
): [Variable, string][] {
  if (set.guard === false) return []
  const values: [Variable, string][] = [
    ['keys', [guardTag(set), ...keys.map(keyText), ''].join(listSeparator)],
  ]
  // On MySQL it would outlast an earlier broadcast.
  if (keys.length === 0) values.push(['log', ''])
  if (set.tableShards.size > 0 && areTablesChecked) values.push(['tables', '*'])
  else if (set.tableShards.size > 0) {
    const tables = keys.flatMap((key) => impliedTables(set, key))
    values.push(['tables', `,${tables},`], ['recent', ''], ['earlier', ''])
  }
  return values
}

/** The variables of a transaction that records broadcast tables. @param version of the events. A copy removes its own, and gives 0. */
export function logValues(
  set: ShardSet,
  scope: string,
  mode: LogMode,
  version = 0,
): [Variable, string][] {
  if (set.guard === false) return []
  return [
    ...guardValues(set, [], true).filter(([name]) => name !== 'log'),
    ['log', mode],
    ['scope', scope],
    ['version', String(version)],
    ['recent', ''],
    ['earlier', ''],
  ]
}
