/**
 * UPDATE and DELETE run once for each physical table that can have their rows.
 */

import { dialects } from '../../database/dialects.ts'
import { canonicalKey, keySeparator } from '../../map/shard-key.ts'
import { type TableShards, tableIndex } from '../../map/table-shards.ts'
import type { WriteTarget } from '../../pool/types.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Edit, UpdateOrDelete } from '../../sql/syntax/tree.ts'
import { compose, type RoutedCall, runWithoutRows, separated, textRows } from '../call.ts'
import { columnsSql, type Naming, namesOf, replace, rewritten, tableEdits } from '../physical.ts'
import { followsTable, type Plan, type TableUse } from '../plan.ts'
import { amongSql, kindOfType } from '../schema.ts'
import { type Keys, shardKeysOf, tableKeysOf } from '../values.ts'
import { requireSameKeys } from './assignments.ts'
import { clockEdits } from './clock.ts'
import {
  andWhere,
  confine,
  findKeys,
  requireDistinctIds,
  requireRepeatable,
  rowsOf,
  targetOf,
} from './find-keys.ts'
import { requireUniqueUpdate } from './unique/update.ts'

export async function executeUpdateOrDelete(
  call: RoutedCall,
  tree: UpdateOrDelete,
): Promise<SqlResult> {
  const { access, plan, request } = call
  const { values } = request
  const target = targetOf(plan, tree)
  const named = shardKeysOf(plan.schema, plan.sharded, values)
  const isNamed = named !== undefined && named.length <= 1
  const { keys, isSafeMode } = isNamed ? { keys: named } : await findKeys(call, tree, target)
  requireSameKeys(call, tree, keys, tableKeysOf(plan.schema, target, values))
  if (tree.limit && keys.length > 1)
    throw unsupportedSql(
      `LIMIT cannot choose among rows of several shard keys of ${target.table}`,
      'Select the rows first, and then change them by their keys',
    )
  const namingOf = (own: Keys): Naming => ({ names: namesOf(plan, values, own), values, keys: own })
  // A key that was found through a foreign key is also stated, because only that key is fenced.
  const isConfined = isNamed && keys.length === 1 && plan.sharded.length === 1
  const physical = (naming: Naming, clock: readonly Edit[] = []) =>
    rewritten(
      plan,
      request,
      naming,
      isConfined ? clock : [...clock, ...confine(plan, tree, target, naming, isSafeMode)],
    )
  const all = namingOf(keys)
  const isSplit = all.names.get(target.reference)?.length !== 1
  if (keys[0] === undefined) return runWithoutRows(access, physical(all))
  await requireDistinctIds(call, tree, target, all)
  await requireUniqueUpdate(call, tree, all)
  if (keys.length === 1 && !isSplit) return access.writeOne(keys[0], physical(all))
  if (tree.order[0] && tree.returning[0])
    throw unsupportedSql(
      `RETURNING cannot follow ORDER BY over several shard keys or physical tables of ${target.table}`,
      'Select the rows in that order first, or leave out ORDER BY',
    )
  const mustChoose = isSplit && mustChooseRows(plan, tree, target)
  if (mustChoose && isSafeMode && !tree.limit)
    throw splitRefusal(target, 'sql_safe_updates cannot check it')
  if (!mustChoose || keys.length > 1) requireRepeatable(plan, tree)
  return access.write(keys, async (databases) => {
    const clock = isSplit || databases[1] ? await clockEdits(call, tree, databases) : []
    const results: SqlResult[] = []
    for (const database of databases) {
      const naming = namingOf(database.keys)
      const tables = naming.names.get(target.reference) ?? []
      const requests =
        mustChoose && tables.length > 1
          ? await chooseRows(call, tree, database, naming, clock)
          : tables.map((name) => physical(inTable(plan, target, naming, name), clock))
      for (const each of requests) results.push(await database.send(each))
    }
    return access.client.combine(results)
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

/** Locks the matching rows of all tables in one query. @returns statements that change them by primary key. */
async function chooseRows(
  call: RoutedCall,
  tree: UpdateOrDelete,
  { send }: WriteTarget,
  naming: Naming,
  clock: readonly Edit[],
): Promise<SqlRequest[]> {
  const { access, plan, request } = call
  const { schema } = plan
  const target = targetOf(plan, tree)
  const { table, reference } = target
  const shards = target.shards as TableShards
  const primaryKey = schema.catalog.primaryKeys.get(table) ?? []
  const kinds = primaryKey.map((name) =>
    kindOfType(
      schema.catalog.tables.get(table)?.find((column) => column.name === name)?.type ?? '',
    ),
  )
  if (!kinds[0] || kinds.includes(undefined))
    throw splitRefusal(target, 'needs a primary key of integers, texts, UUIDs or dates')
  const probe: Naming = { ...naming, probe: 'locking' }
  const { keyText } = dialects[schema.isPostgres ? 'postgres' : 'mysql']
  const outputs = [shards.keys, ...primaryKey.map((name) => [name])].map(
    (names, at) => `${keyText(columnsSql(plan, reference, names, probe))} AS holdfast_${at}`,
  )
  const order = separated(
    tree.order.map((item) => [item, ` ${item.direction}`]),
    ', ',
  )
  const parts = [
    `SELECT ${outputs}`,
    ...rowsOf(tree),
    order[0] ? ' ORDER BY ' : '',
    ...order,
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
    if (!chosen.get(index)?.push(key)) chosen.set(index, [key])
  }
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
