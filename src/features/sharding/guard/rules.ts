/**
 * What the guard checks for each row of a table, as SQL conditions over `OLD` and `NEW`.
 *
 * A transaction states in session variables what it may write (`settings.ts`), and `triggers.ts` turns these rules into
 * triggers that compare each row with them. There are two kinds of transaction, which `hasKeysSql` tells apart:
 *
 *   - One with shard keys, such as `shard(7).transaction()`. It may write the sharded rows of those keys, and no broadcast table.
 *   - A broadcast, which has no keys. It may write broadcast tables, whose triggers and cascades may write sharded rows.
 *
 * In both, a row must keep its shard key, be in the right table shard, and not refer to a row of another key. A `Refusal`
 * raises an error when its condition holds. What SQL cannot decide goes into `records`, and JavaScript checks it before the
 * commit.
 */

import type { Dialect } from '../database/dialects.ts'
import { type KeyKind, keySeparator } from '../map/shard-key.ts'
import type { ShardMap, ShardSet } from '../map/shard-map.ts'
import type { ShardedLink } from '../resharding/rows/references.ts'
import type { Violation } from './errors.ts'
import { guardTag, isLogMode, listSeparator, mysqlDepth, readVariable } from './settings.ts'
import { tableCheckOf } from './transaction.ts'

export const events = ['INSERT', 'UPDATE', 'DELETE'] as const
export type TriggerEvent = (typeof events)[number]

export interface Refusal {
  readonly when: string
  readonly violation: Violation
  /** The user may drop this foreign key, its columns or its parent at any time. */
  readonly foreignKey?: ShardedLink
}

export interface Rules {
  readonly refusals: readonly Refusal[]
  /** Keys to append to the variable `recent`. */
  readonly records?: readonly { readonly when: string; readonly entry: string }[]
}

export interface RuleContext {
  readonly set: ShardSet
  readonly map: ShardMap
  readonly dialect: Dialect
  readonly foreignKeys: readonly ShardedLink[]
  readonly isFull: boolean
}

const concat = ({ name }: Dialect, parts: readonly string[]): string =>
  name === 'mysql' ? `CONCAT(${parts})` : `(${parts.join(' || ')})`

const lacks = ({ name }: Dialect, list: string, item: string): string =>
  `coalesce(${name === 'postgres' ? 'strpos' : 'instr'}(${list}, ${item}), 0) = 0`

/** The canonical text of a key, whatever the session's settings are. It is NULL if a part is. */
export function keySql(
  dialect: Dialect,
  row: string,
  columns: readonly string[],
  kinds: readonly KeyKind[],
): string {
  const parts = columns.map((name, at) => {
    const column = `${row}.${dialect.quote(name)}`
    if (dialect.name === 'mysql') return `CAST(CONVERT(${column} USING utf8mb4) AS BINARY)`
    if (dialect.name === 'sqlite') return `CAST(${column} AS TEXT)`
    return kinds[at] === 'date' ? `to_char(${column}, 'YYYY-MM-DD')` : `${column}::text COLLATE "C"`
  })
  return concat(dialect, parts.flatMap((part) => [`'${keySeparator}'`, part]).slice(1))
}

export const hasKeysSql = ({ set, dialect }: RuleContext): string =>
  `${readVariable(dialect, 'keys')} <> '${guardTag(set)}${listSeparator}'`

export function rulesOf(context: RuleContext, table: string, event: TriggerEvent): Rules {
  const { set, map, dialect } = context
  const columns = set.tables.get(table)
  // The key is compared only in a transaction with keys. In a broadcast, cascades may update and delete sharded rows of any
  // key.
  const hasKeys = hasKeysSql(context)
  // A table without key columns is a broadcast table.
  if (columns === undefined)
    return { refusals: [{ when: hasKeys, violation: 'a write outside broadcast()' }] }
  const keyOf = (row: string): string => keySql(dialect, row, columns, map.kinds)
  const edge = `'${listSeparator}'`
  // The variable `keys` has a separator on both sides of each key, so a search for 7 does not find 17.
  const listed = concat(dialect, [edge, keyOf(event === 'INSERT' ? 'NEW' : 'OLD'), edge])
  const refusals: Refusal[] = [
    {
      when: `${hasKeys} AND ${lacks(dialect, readVariable(dialect, 'keys'), listed)}`,
      violation: 'a row of another shard key',
    },
  ]
  const broadcast = broadcastRules(context, event, concat(dialect, [keyOf('NEW'), edge]))
  refusals.push(...broadcast.refusals)
  if (event === 'DELETE') return { refusals }
  if (event === 'UPDATE') {
    const when = `coalesce(${keyOf('NEW')}, '') <> ${keyOf('OLD')}`
    refusals.push({ when, violation: 'a changed shard key' })
  }
  const placement = tableRules(context, table)
  const references = context.foreignKeys
    .filter(({ childTable }) => childTable === table)
    .map((key) => referenceRule(context, key, keyOf('NEW'), event))
  return {
    refusals: [...refusals, ...placement.refusals, ...references],
    records: [...(broadcast.records ?? []), ...(placement.records ?? [])],
  }
}

/**
 * The rules for a sharded table during a broadcast. Each database runs the triggers of broadcast tables, so these may write its
 * sharded rows. A direct write is refused, because it would reach only the source.
 * @param entry the key of an inserted row. It is recorded, so that `requireOwnKeys` can check that the database holds it.
 */
function broadcastRules(context: RuleContext, event: TriggerEvent, entry: string): Rules {
  const { set, dialect } = context
  const isBroadcast = `NOT (${hasKeysSql(context)})`
  const insertion: Refusal = { when: isBroadcast, violation: 'an insert by broadcast()' }
  if (set.broadcast.length === 0) return { refusals: event === 'INSERT' ? [insertion] : [] }
  // Whether a trigger has made this write. SQLite cannot tell, so there `direct-writes.ts` finds direct writes in the text of
  // each statement, which is enough because SQLite has no routines.
  const isNested = {
    postgres: 'pg_trigger_depth() > 1',
    mysql: `${mysqlDepth.read} > 0`,
    sqlite: '1',
  }[dialect.name]
  // In the mode `repair`, a copy rewrites rows whose triggers have already fired, so their effect would be applied twice.
  const refusals: Refusal[] = [
    { when: isLogMode(set, dialect, ['repair']), violation: 'a repeated trigger' },
  ]
  if (event === 'INSERT') {
    const isRecorded = isLogMode(set, dialect, ['source', 'alone', 'copy'])
    refusals.push({ ...insertion, when: `${isBroadcast} AND NOT (${isRecorded} AND ${isNested})` })
    return { refusals, records: [{ when: isBroadcast, entry }] }
  }
  // On Postgres a statement trigger does this, because the depth of a cascade is lost by now.
  if (dialect.name === 'mysql') {
    const when = `${isLogMode(set, dialect, ['source'])} AND NOT (${isNested})`
    refusals.push({ when, violation: 'an update or deletion by broadcast()' })
  }
  return { refusals }
}

/**
 * Checks that the row is in the right table shard, in one of three ways:
 *
 *     implied    the shard key determines the table, and the variable `tables` lists the allowed ones
 *     computed   the rule is an integer modulo, which SQL can evaluate
 *     recorded   only JavaScript can evaluate the rule, so the table key is recorded for it
 *
 * `tables` is `*` if the caller has chosen the tables itself, which switches off the list and the recording.
 */
function tableRules({ set, map, dialect }: RuleContext, table: string): Rules {
  const shards = [...set.tableShards.values()].find(({ names }) => names.includes(table))
  if (shards === undefined) return { refusals: [] }
  const { kinds = [] } = map.tableShards?.find((stored) => stored.table === shards.table) ?? {}
  const refuse = (when: string): Rules => ({
    refusals: [{ when, violation: 'a row of another table shard' }],
  })
  const tables = readVariable(dialect, 'tables')
  const isUnchecked = `${tables} <> '*'`
  const check = tableCheckOf(shards, kinds)
  if (check === 'implied')
    return refuse(`${isUnchecked} AND ${lacks(dialect, tables, `',${table},'`)}`)
  if (check === 'computed') {
    const column = dialect.quote(shards.keys[0] ?? '')
    const count = shards.names.length
    const index = `(NEW.${column} % ${count} + ${count}) % ${count}`
    return refuse(`coalesce(${index}, -1) <> ${shards.names.indexOf(table)}`)
  }
  const key = keySql(dialect, 'NEW', shards.keys, kinds)
  const entry = concat(dialect, [`'${table}${keySeparator}'`, key, `'${listSeparator}'`])
  return { ...refuse(`${key} IS NULL`), records: [{ when: isUnchecked, entry }] }
}

/** Refuses a row whose parent has another shard key, because a resharding could separate the two. */
function referenceRule(
  { set, map, dialect }: RuleContext,
  foreignKey: ShardedLink,
  ownKey: string,
  event: TriggerEvent,
): Refusal {
  const { parent, parentTable, parentColumns } = foreignKey
  const columns = foreignKey.columns.map(dialect.quote)
  const parentKey = keySql(dialect, 'referred', set.tables.get(parentTable) ?? [], map.kinds)
  const joined = parentColumns.map(
    (name, at) => `referred.${dialect.quote(name)} = NEW.${columns[at]}`,
  )
  const same = columns.map((column) => `NEW.${column} = OLD.${column}`).join(' AND ')
  const isNew = event === 'UPDATE' ? `(${same}) IS NOT TRUE AND ` : ''
  return {
    when: `${isNew}EXISTS (SELECT 1 FROM ${parent} referred WHERE ${joined.join(' AND ')} AND ${parentKey} <> ${ownKey})`,
    violation: 'a reference to another shard key',
    foreignKey,
  }
}
