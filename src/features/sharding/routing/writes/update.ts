/**
 * UPDATE and DELETE run once for each physical table that can have their rows.
 *
 *     UPDATE orders SET paid = true WHERE user_id IN (7, 8)
 *       → UPDATE orders SET paid = true WHERE (user_id IN (7, 8)) AND orders.user_id IN (7), in the database of 7
 *       → the same for 8
 */

import { kindOfType } from '../../database/catalog.ts'
import { dialects } from '../../database/dialects.ts'
import { canonicalKey, type KeyKind, keySeparator } from '../../map/shard-key.ts'
import { type TableShards, tableIndex } from '../../map/table-shards.ts'
import type { WriteTarget } from '../../pool/types.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Edit, UpdateOrDelete } from '../../sql/syntax/tree.ts'
import { type BoundStatement, compose, type RoutedCall, textRows } from '../call.ts'
import { columnsSql, type Naming, namingOf, replace, rewritten, tableEdits } from '../physical.ts'
import { followsTable, type Plan, type TableUse } from '../plan.ts'
import { amongSql } from '../schema.ts'
import { type Keys, shardKeysOf, tableKeysOf } from '../values.ts'
import { requireSameKeys } from './assignments.ts'
import { clockEdits } from './clock.ts'
import {
  andWhere,
  confine,
  keysOrProbe,
  orderOf,
  requireRepeatable,
  rowsOf,
  targetOf,
} from './find-keys.ts'
import type { Check, Confinement, FencedRoute, KeyedRoute, SplitChangeRoute } from './routes.ts'

export function routeChange(bound: BoundStatement, tree: UpdateOrDelete): FencedRoute {
  const { plan, request } = bound
  const named = shardKeysOf(plan.schema, plan.sharded, request.values)
  if (named !== undefined && named.length <= 1) {
    // A key that was found through a foreign key is also stated, because only that key is fenced.
    const isConfined = named.length === 1 && plan.sharded.length === 1
    return routeChangeOfKeys(bound, tree, named, isConfined ? 'none' : 'added')
  }
  const keys = keysOrProbe(bound, tree, targetOf(plan, tree))
  return 'kind' in keys ? keys : routeChangeOfKeys(bound, tree, keys, 'added')
}

export function routeChangeOfKeys(
  bound: BoundStatement,
  tree: UpdateOrDelete,
  keys: Keys,
  confinement: Confinement,
): KeyedRoute {
  const { plan, request } = bound
  const target = targetOf(plan, tree)
  requireSameKeys(bound, tree, keys, tableKeysOf(plan.schema, target, request.values))
  if (tree.limit && keys.length > 1)
    throw unsupportedSql(
      `LIMIT cannot choose among rows of several shard keys of ${target.table}`,
      'Select the rows first, and then change them by their keys',
    )
  const naming = namingOf(bound, keys)
  const isSplit = naming.names.get(target.reference)?.length !== 1
  const checks: Check[] = []
  if (keys.length > 0)
    checks.push(
      { kind: 'distinct ids', tree, use: target, naming },
      { kind: 'unique update', tree, naming },
    )
  if (keys.length === 0 || (keys.length === 1 && !isSplit))
    return { kind: 'write', keys, checks, request: changeSql(bound, { tree, confinement }, naming) }
  if (tree.order.length > 0 && tree.returning.length > 0)
    throw unsupportedSql(
      `RETURNING cannot follow ORDER BY over several shard keys or physical tables of ${target.table}`,
      'Select the rows in that order first, or leave out ORDER BY',
    )
  const mustChoose = isSplit && mustChooseRows(plan, tree, target)
  if (mustChoose && confinement === 'hidden' && !tree.limit)
    throw splitRefusal(target, 'sql_safe_updates cannot check it')
  if (!mustChoose || keys.length > 1) requireRepeatable(plan, tree)
  return { kind: 'split change', keys, checks, tree, confinement, isSplit, mustChoose }
}

function changeSql(
  { plan, request }: BoundStatement,
  { tree, confinement }: Pick<SplitChangeRoute, 'tree' | 'confinement'>,
  naming: Naming,
  clock: readonly Edit[] = [],
): SqlRequest {
  if (confinement === 'none') return rewritten(plan, request, naming, clock)
  const condition = confine(plan, tree, targetOf(plan, tree), naming, confinement === 'hidden')
  return rewritten(plan, request, naming, [...clock, ...condition])
}

/** The statements for the keys of one database, or `undefined` if their rows must be chosen first. */
export function changesOfKeys(
  bound: BoundStatement,
  route: SplitChangeRoute,
  keys: Keys,
  clock: readonly Edit[] = [],
): SqlRequest[] | undefined {
  const target = targetOf(bound.plan, route.tree)
  const naming = namingOf(bound, keys)
  const tables = naming.names.get(target.reference) ?? []
  if (route.mustChoose && tables.length > 1) return undefined
  return tables.map((name) =>
    changeSql(bound, route, inTable(bound.plan, target, naming, name), clock),
  )
}

export function executeSplitChange(call: RoutedCall, route: SplitChangeRoute): Promise<SqlResult> {
  const { tree, isSplit } = route
  return call.access.write(route.keys, async (databases) => {
    const clock = isSplit || databases.length > 1 ? await clockEdits(call, tree, databases) : []
    const results: SqlResult[] = []
    for (const database of databases) {
      const requests =
        changesOfKeys(call, route, database.keys, clock) ??
        (await chooseRows(call, tree, database, clock))
      for (const each of requests) results.push(await database.send(each))
    }
    return call.access.client.combine(results)
  })
}

/** Narrows the target to one physical table, and with it the references that follow it. */
function inTable(plan: Plan, target: TableUse, naming: Naming, name: string): Naming {
  const index = target.shards?.names.indexOf(name) ?? 0
  const names = new Map(naming.names)
  for (const { reference, shards } of plan.sharded) {
    const uses = plan.sharded.filter((use) => use.reference === reference)
    if (shards && uses.every((use) => followsTable(plan, use, target)))
      names.set(reference, shards.names.slice(index, index + 1))
  }
  return { ...naming, names }
}

const splitRefusal = ({ table, shards }: TableUse, reason: string): Error =>
  unsupportedSql(
    `The statement changes several physical tables of ${table}, and ${reason}`,
    `Select the rows first, and then change each by ${shards?.keys}`,
  )

/** Whether the statement for one physical table would depend on what that for another has done. */
function mustChooseRows(plan: Plan, tree: UpdateOrDelete, target: TableUse): boolean {
  const changed = new Set([target.table])
  const assigned = tree.assignments.flatMap(({ columns }) =>
    columns.map((column) => plan.terms.get(column)?.name),
  )
  // The loop also visits the tables that it adds, so it follows chains of cascades.
  for (const name of changed) {
    for (const { parent, parentColumns, table } of plan.schema.catalog.foreignKeys) {
      const mayCascade =
        tree.kind === 'delete' ||
        name !== target.table ||
        parentColumns.some((column) => assigned.includes(plan.schema.fold(column)))
      if (parent === name && mayCascade) changed.add(table)
    }
  }
  const readers = plan.sharded.filter(
    (use) => changed.has(use.table) && !followsTable(plan, use, target),
  )
  if (readers.length === 0) return tree.limit !== undefined
  const outputs = [...tree.assignments.map(({ value }) => value), ...tree.returning]
  const isInOutput = [...plan.subqueries.keys()].some(
    (node) =>
      node.kind === 'subquery' &&
      outputs.some(({ start, end }) => start <= node.start && node.end <= end),
  )
  if (tree.from || isInOutput)
    throw splitRefusal(target, `reads ${readers[0]?.table} outside of WHERE`)
  return true
}

/** @throws {InvalidArgumentError} chosen rows cannot be named by their primary key. */
export function primaryKeyKinds({ schema: { catalog } }: Plan, target: TableUse): KeyKind[] {
  const columns = catalog.tables.get(target.table) ?? []
  const primaryKey = catalog.primaryKeys.get(target.table) ?? []
  const kinds = primaryKey.flatMap(
    (name) => kindOfType(columns.find((column) => column.name === name)?.type ?? '') ?? [],
  )
  if (kinds.length > 0 && kinds.length === primaryKey.length) return kinds
  throw splitRefusal(target, 'needs a primary key of integers, texts, UUIDs or dates')
}

/** Locks the matching rows of all tables in one query. @returns statements that change them by primary key. */
async function chooseRows(
  call: RoutedCall,
  tree: UpdateOrDelete,
  { keys, send }: WriteTarget,
  clock: readonly Edit[],
): Promise<SqlRequest[]> {
  const { access, plan, request } = call
  const { schema } = plan
  const target = targetOf(plan, tree)
  const { table, reference } = target
  const shards = target.shards as TableShards
  const primaryKey = schema.catalog.primaryKeys.get(table) ?? []
  const kinds = primaryKeyKinds(plan, target)
  const naming = namingOf(call, keys)
  const probe: Naming = { ...naming, probe: 'locking' }
  const { keyText } = dialects[schema.isPostgres ? 'postgres' : 'mysql']
  const outputs = [shards.keys, ...primaryKey.map((name) => [name])].map(
    (names, at) => `${keyText(columnsSql(plan, reference, names, probe))} AS holdfast_${at}`,
  )
  const parts = [
    `SELECT ${outputs}`,
    ...rowsOf(tree),
    ...orderOf(tree),
    ...(tree.limit ? [' LIMIT ', tree.limit] : []),
  ]
  const edits = [
    ...tableEdits(plan, probe),
    ...(tree.where ? confine(plan, tree, target, probe) : []),
  ]
  const chosen = new Map<number, Keys[number][]>()
  for (const [tableKey, ...id] of textRows(access, await send(compose(call, parts, edits)))) {
    const index = tableIndex(
      shards,
      canonicalKey(tableKey?.split(keySeparator), access.router.tableKinds.get(table) ?? []),
    )
    const key = id.map((text, at) => (kinds[at] === 'integer' ? BigInt(text ?? 0) : (text ?? '')))
    const ids = chosen.get(index) ?? []
    ids.push(key)
    chosen.set(index, ids)
  }
  // A statement that matches nothing still gives the result its form.
  if (chosen.size === 0) chosen.set(0, [])
  return [...chosen].map(([index, ids]) => {
    const own = inTable(plan, target, naming, shards.names[index] ?? '')
    const condition = amongSql(schema, columnsSql(plan, reference, primaryKey, own), ids)
    const filter = tree.where ? [replace(tree.where, ` ${condition} `)] : andWhere(tree, condition)
    return {
      ...request,
      ...render(plan.statement, request.values, [...tableEdits(plan, own), ...filter, ...clock]),
    }
  })
}
