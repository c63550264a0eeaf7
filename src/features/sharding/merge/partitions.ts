/**
 * Rows are partitioned twice: among databases, and among the physical tables of one database. One proof serves both.
 *
 * The proof (`locality.ts`) asks whether two rows are always in the same partition. This file answers by locators: named lists
 * of columns whose values determine the partition. With `orders` and `items` sharded by `user_id`, and a foreign key between
 * them:
 *
 *     table    locator        columns
 *     orders   shard key      user_id
 *     orders   orders(id)     id
 *     items    shard key      user_id
 *     items    items(id)      id
 *     items    orders(id)     order_id
 *
 * `items.order_id = orders.id` equates the columns of two locators with the same name, so the joined rows are in one database.
 * `items.id = orders.id` proves nothing.
 */

import type { Router } from '../map/router.ts'
import type { ReadRoute } from '../pool/types.ts'
import type { QueryCatalog } from '../query/logical-catalog.ts'
import { keyLinks } from '../query/table-keys.ts'
import type { Query, TableReference } from '../sql/syntax/tree.ts'
import { childrenOf, type SyntaxNode } from '../sql/syntax/walk.ts'
import { type Binding, isQuery, type Scopes } from './scopes.ts'

/** Rows whose locators have the same name and equal values are in one partition. */
interface Locator {
  readonly name: string
  readonly columns: readonly string[]
  /** A shard key or table key is never null, whatever the table allows. */
  readonly isKey?: boolean
}

export interface Partitioning {
  has(table: TableReference): boolean
  locatorsOf(table: string): readonly Locator[]
}

export interface Partitions extends Partitioning {
  readonly scopes: Scopes
  /** Subqueries that are merged beforehand, and are then the same everywhere. */
  readonly staged: ReadonlySet<SyntaxNode>
  /** Whether a LIMIT or OFFSET still cuts its rows. */
  isPaged(query: Query): boolean
}

export function byDatabase({ set }: Router, catalog: QueryCatalog, route: ReadRoute): Partitioning {
  const links = keyLinks(set.logicalTables, catalog)
  const row = (table: string, key: readonly string[], columns = key) => ({
    name: `${table}(${key})`,
    columns,
  })
  return {
    has: (table) => route.tables.has(table),
    locatorsOf: (table) =>
      [
        { name: 'shard key', columns: set.logicalTables.get(table) ?? [], isKey: true },
        row(table, catalog.primaryKeys.get(table) ?? []),
        ...links
          .filter((link) => link.parent === table)
          .map((link) => row(table, link.parentColumns)),
        ...links
          .filter((link) => link.table === table)
          .map((link) => row(link.parent, link.parentColumns, link.columns)),
      ].filter(({ columns }) => columns.length > 0),
  }
}

/**
 * Tables with the same rule, count and key types put equal keys at the same index, so these three make the name of the locator.
 */
export function byTable({ set, tableKinds }: Router, route: ReadRoute): Partitioning {
  const rules = [...set.tableShards.values()].map(({ by }) => by)
  return {
    has: (table) => (route.tables.get(table)?.names.length ?? 0) > 1,
    locatorsOf(table) {
      const shards = set.tableShards.get(table)
      if (shards === undefined) return []
      const name = `${rules.indexOf(shards.by)} ${shards.names.length} ${tableKinds.get(table)}`
      return [{ name, columns: shards.keys, isKey: true }]
    },
  }
}

/** The partitioned tables that a node reads, also through common table expressions. */
export function tablesIn(partitions: Partitions, root: SyntaxNode): TableReference[] {
  const nodes = new Set([root])
  for (const node of nodes) {
    if (partitions.staged.has(node)) continue
    const body = partitions.scopes.relations.get(node)?.body
    // The first children of a query are the definitions of its WITH. They count only where a relation uses them.
    const skipped = (isQuery(node) && node.with?.tables.length) || 0
    for (const child of body ? [body] : childrenOf(node).slice(skipped)) nodes.add(child)
  }
  return [...nodes].filter((node) => node.kind === 'table').filter(partitions.has)
}

export const isPartitioned = (partitions: Partitions, node: SyntaxNode): boolean =>
  tablesIn(partitions, node).length > 0

/**
 * Follows a column through derived tables to the partitioned table that it comes from. `path` lists the relations on the way,
 * so origins with the same path are columns of one row, and the two sides of a self-join differ. A staged subquery has no
 * origin, because its rows are the same in every partition.
 */
function originOf(partitions: Partitions, binding: Binding | undefined) {
  const all = [...partitions.scopes.relations.values()]
  let path = ''
  let isOptional = false
  for (let next = binding; next; next = next.source) {
    const { item, table, body } = next.relation
    if (body && partitions.staged.has(body)) break
    path += ` ${all.indexOf(next.relation)}`
    if (next.relation.isOptional) isOptional = true
    if (item.kind === 'table' && partitions.has(item))
      return {
        path,
        isOptional,
        name: next.name,
        isNullable: next.isNullable,
        locators: partitions.locatorsOf(table),
      }
  }
  return undefined
}

export type Equality = readonly [Binding | undefined, Binding | undefined]

/**
 * Whether the equalities put the rows on their left and right into one partition. They must cover all columns of a locator, and
 * on each side those columns must come from one row.
 * @param ignoresNulls whether rows with a null there do not matter, as in a join condition, which drops them. Otherwise the
 * columns must never be null: GROUP BY, for example, would put the nulls of all partitions into one group.
 */
export function areColocated(
  partitions: Partitions,
  equalities: readonly Equality[],
  ignoresNulls: boolean,
): boolean {
  const pairs = equalities.map((pair) => pair.map((binding) => originOf(partitions, binding)))
  type Origin = ReturnType<typeof originOf>
  const isPart = (origin: Origin, row: Origin, { columns, isKey }: Locator, at: number): boolean =>
    origin !== undefined &&
    origin.path === row?.path &&
    origin.name === columns[at] &&
    (ignoresNulls || (!origin.isOptional && (isKey || !origin.isNullable)))
  /** Whether the equalities pair each column of one row's locator with that of the other's. */
  const areEquated = (left: Origin, own: Locator, right: Origin, other: Locator): boolean =>
    own.name === other.name &&
    own.columns.every((_, at) =>
      pairs.some(([one, two]) => isPart(one, left, own, at) && isPart(two, right, other, at)),
    )
  return pairs.some(([left, right]) =>
    left?.locators.some((own) =>
      right?.locators.some((other) => areEquated(left, own, right, other)),
    ),
  )
}

/** Whether rows with equal values in these columns are in one partition. */
export const locates = (
  partitions: Partitions,
  columns: readonly (Binding | undefined)[],
  ignoresNulls: boolean,
): boolean =>
  areColocated(
    partitions,
    columns.map((column) => [column, column]),
    ignoresNulls,
  )
