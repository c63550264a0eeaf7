/**
 * Checks the unique values of an UPDATE. A query with its conditions and assignments gives each row before and after.
 */

import type { ShardView } from '../../../map/router.ts'
import { canonicalKey, keySeparator } from '../../../map/shard-key.ts'
import type { IndexInput } from '../../../query/unique-indexes.ts'
import type { Item, UpdateOrDelete } from '../../../sql/syntax/tree.ts'
import { descendants } from '../../../sql/syntax/walk.ts'
import { hasVolatile } from '../../../sql/volatile.ts'
import { compose, type Parts, type RoutedCall, type TextRow } from '../../call.ts'
import { columnsSql, type Naming, tableEdits } from '../../physical.ts'
import type { TableUse } from '../../plan.ts'
import type { Schema } from '../../schema.ts'
import { orderOf, rowsOf, targetOf } from '../find-keys.ts'
import type { Place } from '../new-rows.ts'
import { isDefault, placeOf } from '../new-rows.ts'
import { type Change, duplicateError, findDuplicate } from './duplicates.ts'
import { readChangedRows, rowsMaxSql } from './entries.ts'
import { indexesToCheck } from './indexes.ts'
import { assignedItems, isPredictable, printedValue, printSql, readsAssigned } from './values.ts'

/** A column of an index, with what the write assigns to it, if anything. */
export interface Assigned {
  readonly column: IndexInput
  readonly value: Parts | undefined
}

/** The outputs that `toChange` reads, each after a comma. */
export const changeOutputs = (
  schema: Schema,
  columns: readonly Assigned[],
  nameOf: (column: string) => string,
): Parts =>
  columns.flatMap(({ column, value }, at) => [
    ', ',
    ...printSql(schema, column, [nameOf(column.name)]),
    ` AS holdfast_old_${at}, `,
    ...(value ? printSql(schema, column, value) : ['NULL']),
    ` AS holdfast_new_${at}`,
  ])

/** Empty if the row keeps its values. */
export function toChange(
  schema: Schema,
  columns: readonly Assigned[],
  place: Place,
  row: TextRow,
): Change[] {
  const oldText = (at: number) => row[2 * at] ?? null
  const newText = (at: number) => (columns[at]?.value ? (row[2 * at + 1] ?? null) : oldText(at))
  if (columns.every((_, at) => oldText(at) === newText(at))) return []
  const valuesBy = (textAt: typeof oldText) =>
    new Map(
      columns.map(({ column }, at) => [column.name, printedValue(schema, column, textAt(at))]),
    )
  return [{ place, before: valuesBy(oldText), values: valuesBy(newText) }]
}

function parsePlace({ router }: Schema, use: TableUse, text: string): Place {
  const kinds = [...router.kinds, ...(router.tableKinds.get(use.table) ?? [])]
  return placeOf(use, canonicalKey(text.split(keySeparator), kinds))
}

async function selectChanges(
  call: RoutedCall,
  tree: UpdateOrDelete,
  naming: Naming,
  columns: readonly Assigned[],
): Promise<Change[]> {
  const { plan } = call
  const { schema } = plan
  const use = targetOf(plan, tree)
  const probe: Naming = { ...naming, probe: 'plain' }
  const named = (names: readonly string[]) => columnsSql(plan, use.reference, names, probe)
  const keys = named([...schema.shardKey(use.table), ...schema.tableKey(use.table)])

  // Postgres takes the type of a parameter from its first use, and reads the WHERE of an UPDATE before its SET.
  const typing =
    schema.isPostgres && tree.where
      ? ['CASE WHEN false AND (', tree.where, ") THEN '' ELSE '' END || "]
      : []
  const select = (view: ShardView) =>
    compose(
      call,
      [
        'SELECT ',
        ...typing,
        `${view.shard.dialect.keyText(keys)} AS holdfast_place`,
        ...changeOutputs(schema, columns, (name) => String(named([name]))),
        ...rowsOf(tree),
        ...orderOf(tree),
        ' LIMIT ',
        tree.limit ?? rowsMaxSql,
      ],
      tableEdits(plan, { ...probe, view }),
    )
  const rows = await readChangedRows(call, naming.keys ?? 'all', select)
  return rows.flatMap(([place, ...texts]) =>
    toChange(schema, columns, parsePlace(schema, use, place ?? ''), texts),
  )
}

/**
 * The inputs of an index with their assignments. `undefined` if the write assigns none, or one that no query can predict.
 * @param sqlOf the SQL of a value in the query, if it can have one.
 */
export function assignmentsTo(
  { fold }: Schema,
  inputs: readonly IndexInput[],
  assigned: ReadonlyMap<string, Item | undefined>,
  sqlOf: (item: Item, column: string) => Parts | undefined,
): Assigned[] | undefined {
  const columns = inputs.map((column): Assigned => {
    const item = assigned.get(fold(column.name))
    if (!item) return { column, value: undefined }
    if (!isDefault(item)) return { column, value: sqlOf(item, fold(column.name)) }
    return { column, value: column.defaultSql === undefined ? undefined : [column.defaultSql] }
  })
  const changed = columns.filter(({ column }) => assigned.has(fold(column.name)))
  return changed.length > 0 && changed.every(({ value }) => value) ? columns : undefined
}

export async function requireUniqueUpdate(
  call: RoutedCall,
  tree: UpdateOrDelete,
  naming: Naming,
): Promise<void> {
  const { plan } = call
  const { schema } = plan
  if (tree.kind !== 'update') return
  const indexes = indexesToCheck(call, targetOf(plan, tree).table)
  // A query would choose other random rows.
  if (indexes.length === 0 || hasVolatile(tree.order.map(({ expression }) => expression))) return
  const assigned = await assignedItems(plan, tree.assignments)
  function sqlOf(item: Item, column: string): Parts | undefined {
    const canPredict = descendants(item.expression).every(
      (node) => isPredictable(schema, node) && !readsAssigned(schema, assigned, column, node),
    )
    return canPredict ? [item] : undefined
  }
  for (const index of indexes) {
    const columns = assignmentsTo(schema, index.inputs, assigned, sqlOf)
    if (!columns) continue
    const changes = await selectChanges(call, tree, naming, columns)
    const clash = await findDuplicate(call, tree, index, changes)
    if (clash) throw duplicateError(plan, tree, index, clash)
  }
}
