/**
 * Which indexes a write must check in other shards. A unique index without the keys holds in one physical table only.
 */

import type { ShardAccess } from '../../../pool/types.ts'
import type { UniqueIndex } from '../../../query/unique-indexes.ts'
import type { Plan } from '../../plan.ts'
import type { Schema } from '../../schema.ts'

/** Whether its entries are the values of stored columns. */
export const isPlain = ({ elements, condition, generated }: UniqueIndex): boolean =>
  !condition && generated.length === 0 && elements.every(({ column }) => column !== undefined)

/** A primary key is taken for a globally unique id. */
const isComparable = ({ isComputable, isPrimary, isExclusion }: UniqueIndex): boolean =>
  isComputable && (isExclusion || !isPrimary)

const hasTriggeredInput = ({ inputs }: UniqueIndex): boolean =>
  inputs.some(({ isSetByTrigger }) => isSetByTrigger)

/**
 * Whether the writes of the pool look for this index's values in the other shards, unless `guard` is false. The indexes are those
 * of `QueryCatalog.uniqueIndexes`.
 */
export const isCheckedByPool = (index: UniqueIndex): boolean =>
  isComparable(index) && !index.isDeferrable && !hasTriggeredInput(index)

/** Whether rows that conflict are equal in these columns. */
export const covers = (
  { fold }: Schema,
  { elements }: UniqueIndex,
  columns: readonly string[],
): boolean =>
  columns.every((name) => elements.some(({ column }) => column && fold(column) === fold(name)))

export const keysOf = (schema: Schema, table: string): string[] => [
  ...new Set([...schema.shardKey(table), ...schema.tableKey(table)]),
]

export const hasGeneratedId = (schema: Schema, table: string, index: UniqueIndex): boolean =>
  schema.router.set.generatedIds.get(table)?.some((id) => covers(schema, index, [id])) ?? false

function spansShards(schema: Schema, table: string, index: UniqueIndex): boolean {
  const { set } = schema.router
  // The children of one row are in its database. Rows without a parent can be in any, and conflict if nulls are equal.
  const hasEqualNulls = (column: string): boolean =>
    index.areNullsEqual && index.inputs.some((one) => one.name === column && one.isNullable)
  const hasParent = schema.catalog.foreignKeys.some(
    (key) =>
      key.table === table &&
      set.logicalTables.has(key.parent) &&
      covers(schema, index, key.columns) &&
      !key.columns.some(hasEqualNulls),
  )
  const isInOneDatabase =
    set.shards.size === 1 || hasParent || covers(schema, index, schema.shardKey(table))
  const isInOneTable = isInOneDatabase && covers(schema, index, schema.tableKey(table))
  return !isInOneTable && !hasGeneratedId(schema, table, index)
}

/** Also has the indexes that can be checked for only some statements. */
export function indexesToCheck(
  { access, plan }: { readonly access: Pick<ShardAccess, 'isAutocommit'>; readonly plan: Plan },
  table: string,
): UniqueIndex[] {
  const { schema } = plan
  if (schema.router.set.guard === false) return []
  return (schema.catalog.uniqueIndexes.get(table) ?? []).filter(
    (index) =>
      isComparable(index) &&
      // A later statement of a transaction may remove the duplicate.
      (!index.isDeferrable || access.isAutocommit) &&
      // Such a trigger mostly normalizes a value, so the given one is worth comparing.
      (!hasTriggeredInput(index) || isPlain(index)) &&
      spansShards(schema, table, index),
  )
}
