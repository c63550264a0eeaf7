/**
 * A write or locking read must fence its shard keys. If it does not name them, the shards are asked for the keys of its rows.
 * The statement is then confined to these, so a row that begins to match meanwhile counts as written later.
 *
 *     DELETE FROM orders WHERE id = 3
 *       → SELECT DISTINCT user_id FROM orders WHERE id = 3, in all databases
 *       → DELETE FROM orders WHERE (id = 3) AND orders.user_id IN (7)
 */

import type { ShardView } from '../../map/router.ts'
import { canonicalKey, keySeparator } from '../../map/shard-key.ts'
import type { SqlRequest } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { Edit, Select, Span, UpdateOrDelete, Write } from '../../sql/syntax/tree.ts'
import { joinedItems } from '../../sql/syntax/walk.ts'
import { hasVolatile } from '../../sql/volatile.ts'
import {
  type BoundStatement,
  compose,
  type Parts,
  queryPrimaries,
  type RoutedCall,
  textRows,
} from '../call.ts'
import { type Lookup, lookupOf, repeatedKeyRefusal } from '../lookup.ts'
import { columnsSql, insertAt, type Naming, namesOf, tableEdits, wholeSpan } from '../physical.ts'
import { followsKey, type Plan, type TableUse } from '../plan.ts'
import { amongSql } from '../schema.ts'
import { distinctKeys, type Keys, keysMax, shardKeysOf } from '../values.ts'

export type Filtered = Select | UpdateOrDelete

/** The statement names no keys, so all databases are asked for those of its rows. */
export interface FindKeysRoute {
  readonly kind: 'find keys'
  readonly tree: Filtered
  readonly leader: TableUse
}

export const targetOf = ({ sharded, targets }: Plan, write: Write): TableUse =>
  sharded.find(({ source }) => source === targets.get(write)) as TableUse

export const otherKeysRefusal = ({ schema }: Plan, { table }: TableUse): Error =>
  unsupportedSql(
    `The statement writes or locks rows, and its use of ${table} is not confined to their shard key`,
    `Add a condition on ${table}.${schema.shardKey(table)}, or read those rows in a separate statement`,
  )

/** The parts of a split statement would each compute their own random value, where one database computes it once. */
export function requireRepeatable(
  { results }: Plan,
  { with: common, ...tree }: Filtered | Write,
  isProbed = false,
): void {
  const filter = isProbed && 'where' in tree ? tree.where?.expression : undefined
  const bodies = common?.tables.map(({ body }) => body) ?? []
  // Each subquery in the values of an INSERT belongs to one row.
  const subqueries =
    tree.kind === 'insert' ? [] : [...results.keys()].filter(({ start }) => start > tree.start)
  if (hasVolatile([filter, ...bodies, ...subqueries]))
    throw unsupportedSql(
      'The statement runs in several parts, which would each compute other random values',
      'Select those values or rows first, or name one shard key and table key',
    )
}

/** FROM and WHERE of a query for the statement's rows. */
export function rowsOf(tree: Filtered): Parts {
  const { from, where } = tree
  const filter = where ? [' WHERE ', where] : []
  if (tree.kind === 'select' || from?.items.flatMap(joinedItems).includes(tree.table))
    return [' FROM ', from ?? '', ...filter]
  return [' FROM ', wholeSpan(tree.table), ...(from ? [', ', from] : []), ...filter]
}

/** The ORDER BY of a write, if it has one. */
export const orderOf = ({ order }: UpdateOrDelete): Parts =>
  order.flatMap((item, at) => [at === 0 ? ' ORDER BY ' : ', ', item, ` ${item.direction}`])

interface FoundKeys {
  readonly keys: Keys
  /** Whether MySQL's `sql_safe_updates` is on, for a write that names no keys. */
  readonly isSafeMode: boolean
}

/** The keys that the statement names for its leading table, or else the route that finds them. */
export function keysOrProbe(
  { plan, request }: BoundStatement,
  tree: Filtered,
  leader: TableUse,
): Keys | FindKeysRoute {
  const stray = plan.sharded.find((use) => !followsKey(plan, use, leader))
  if (stray) throw otherKeysRefusal(plan, stray)
  const named = shardKeysOf(plan.schema, [leader], request.values)
  if (named) return named
  requireRepeatable(plan, tree, true)
  return { kind: 'find keys', tree, leader }
}

/** The query for the keys in one database. @param isAtomic whether the write may have several. */
export function probeSql(
  bound: BoundStatement,
  { tree, leader }: FindKeysRoute,
  view: ShardView,
  isAtomic: boolean,
): SqlRequest {
  const { plan } = bound
  const { values } = bound.request
  const naming: Naming = { names: namesOf(plan, values), values, probe: 'plain', view }
  const columns = columnsSql(plan, leader.reference, plan.schema.shardKey(leader.table), naming)
  // One more, for the null of an outer join.
  const limit = (isAtomic ? keysMax : 1) + 2
  const select = [
    `SELECT DISTINCT ${view.shard.dialect.keyText(columns)} AS holdfast_key`,
    ...rowsOf(tree),
    ` LIMIT ${limit}`,
  ]
  const withMode = [
    'SELECT *, NULL FROM (',
    ...select,
    ") AS found UNION ALL SELECT NULL, 'on' FROM DUAL WHERE @@sql_safe_updates",
  ]
  const asksMode = !plan.schema.isPostgres && tree.kind !== 'select'
  return compose(bound, asksMode ? withMode : select, tableEdits(plan, naming))
}

export async function findKeys(call: RoutedCall, route: FindKeysRoute): Promise<FoundKeys> {
  const { access } = call
  const probe = (view: ShardView) => probeSql(call, route, view, access.isAtomic)
  const found = await queryPrimaries(access, 'all', probe, access.readKeys)
  const rows = textRows(access, found)
  const keys = rows.flatMap(([text]) =>
    text ? [canonicalKey(text.split(keySeparator), access.router.kinds)] : [],
  )
  if (keys.length > keysMax) {
    throw unsupportedSql(
      `The statement matches rows of more than ${keysMax} shard keys`,
      'Narrow it, or run it with each()',
    )
  }
  return { keys: distinctKeys(keys), isSafeMode: rows.some(([, mode]) => mode) }
}

/** The primary keys that the statement lists, if they can repeat among its physical tables. */
export function repeatableIds(
  plan: Plan,
  tree: Filtered,
  use: TableUse,
  { keys = [], names }: Naming,
): Lookup | undefined {
  const { schema } = plan
  const isAlone = tree.kind === 'select' ? plan.sources.length === 1 : !tree.from
  const isSplit = names.get(use.reference)?.length !== 1
  if (!isAlone || !tree.where || (keys.length <= 1 && !isSplit)) return undefined
  const lookup = lookupOf(plan, use, tree.where)
  if (!lookup) return undefined
  const lacks = (key: readonly string[]) => key.some((name) => !lookup.primaryKey.includes(name))
  const spansShards = keys.length > 1 && lacks(schema.shardKey(use.table))
  const spansTables = isSplit && lacks(schema.tableKey(use.table))
  return spansShards || spansTables ? lookup : undefined
}

/** A statement that lists primary keys must not change or lock two rows for one. */
export async function requireDistinctIds(
  call: RoutedCall,
  tree: Filtered,
  use: TableUse,
  naming: Naming,
): Promise<void> {
  const { access, plan } = call
  const { schema } = plan
  const { keys = [] } = naming
  const lookup = repeatableIds(plan, tree, use, naming)
  if (!lookup) return
  const probe: Naming = { ...naming, probe: 'plain' }
  const columns = columnsSql(plan, use.reference, lookup.primaryKey, probe)
  const id = schema.isPostgres
    ? `ROW(${columns})::text`
    : `CONCAT_WS(',', ${columns.map((column) => `HEX(WEIGHT_STRING(CONCAT(${column})))`)})`
  const select = (view: ShardView) =>
    compose(call, [`SELECT ${id}`, ...rowsOf(tree)], tableEdits(plan, { ...probe, view }))
  const ids = textRows(access, await queryPrimaries(access, keys, select, access.readUnique)).flat()
  const rowsMax = lookup.isList ? new Set(ids).size : 1
  if (ids.length > rowsMax) throw repeatedKeyRefusal(plan, lookup)
}

export function andWhere(tree: Filtered, condition: string): Edit[] {
  const { where, from } = tree
  if (where) return [insertAt(where.start, ' ('), insertAt(where.end, `) AND ${condition} `)]
  // A new WHERE follows the last of these clauses.
  const clauses: (Span | undefined)[] = [from]
  if (tree.kind !== 'select') clauses.push(wholeSpan(tree.table), tree.assignments.at(-1)?.value)
  const end = Math.max(...clauses.map((span) => span?.end ?? 0))
  return [insertAt(end, ` WHERE ${condition} `)]
}

/** @param isSafeMode hides the added keys from the optimizer, so that the server judges the statement by its own conditions. */
export function confine(
  plan: Plan,
  tree: Filtered,
  { reference, table }: TableUse,
  naming: Naming,
  isSafeMode = false,
): Edit[] {
  const columns = columnsSql(plan, reference, plan.schema.shardKey(table), naming)
  const condition = amongSql(plan.schema, columns, naming.keys ?? [])
  if (!isSafeMode) return andWhere(tree, condition)
  if (naming.keys?.length) return andWhere(tree, `(${condition}) + 0`)
  // Never true, which the optimizer cannot tell.
  return andWhere(tree, `LENGTH(${columns[0]}) < 0`)
}
