/**
 * What the primary and foreign keys of the tables say about a query.
 */
import type { SelectQueryNode } from 'kysely'
import type { Tables } from '../database/catalog.ts'
import type { ForeignKey, QueryCatalog } from './logical-catalog.ts'
import { columnOf, findBelow, is, type Node, reference, unsupported } from './tree.ts'

export interface NamedTable {
  readonly alias: string
  readonly table: string
}

/** The foreign keys between rows of one shard key. One from another column to a shard key, such as `referrer_id`, is not. */
export const keyLinks = (sharded: Tables, { foreignKeys }: QueryCatalog): ForeignKey[] =>
  foreignKeys.filter(
    ({ table, columns, parent, parentColumns }) =>
      sharded.has(table) &&
      sharded
        .get(parent)
        ?.every(
          (key, at) =>
            !parentColumns.includes(key) ||
            columns[parentColumns.indexOf(key)] === sharded.get(table)?.[at],
        ),
  )

const withoutEquality = /^(json|xml|point|line|lseg|box|path|polygon|circle)(\[\])?$/

/** The columns of the tables whose primary key is grouped. Neither a union nor a merge knows that they depend on it. */
export function dependentColumns(
  groups: readonly Node[],
  sources: readonly NamedTable[],
  { tables, primaryKeys, invisible }: QueryCatalog,
): Node[] {
  const grouped = groups.map(columnOf)
  return sources.flatMap(({ alias, table }) => {
    const isGrouped = (name: string): boolean =>
      grouped.some((column) => column?.name === name && (column.table ?? alias) === alias)
    const key = primaryKeys.get(table) ?? []
    if (key.length === 0 || !key.every(isGrouped)) return []
    return (tables.get(table) ?? [])
      .filter(
        ({ name, type }) =>
          !isGrouped(name) && !withoutEquality.test(type) && !invisible.has(`${table}.${name}`),
      )
      .map(({ name }) => reference(alias, name))
  })
}

export function groupDependents(
  query: SelectQueryNode,
  sources: readonly NamedTable[],
  catalog: QueryCatalog,
): SelectQueryNode {
  if (!query.groupBy) return query
  const { items } = query.groupBy
  const added = dependentColumns(
    items.map(({ groupBy }) => groupBy),
    sources,
    catalog,
  ).map((groupBy) => ({ kind: 'GroupByItemNode', groupBy }) as const)
  return { ...query, groupBy: { kind: 'GroupByNode', items: [...items, ...added] } }
}

/** The tables of which the query selects all columns. */
export function starredTables(
  { selections = [] }: SelectQueryNode,
  sources: readonly NamedTable[],
): string[] {
  const isStarOf = (node: Node, alias: string): boolean =>
    node.kind === 'SelectAllNode' ||
    (is(node, 'ReferenceNode') && !columnOf(node) && node.table?.table.identifier.name === alias)
  return sources
    .filter(({ alias }) => selections.some(({ selection }) => isStarOf(selection, alias)))
    .map(({ table }) => table)
}

/** MySQL sorts an ENUM or a SET by position, but a union of physical tables turns it into text. @throws {InvalidArgumentError} */
export function requireOrderInUnion(
  query: SelectQueryNode,
  tables: readonly string[],
  catalog: QueryCatalog,
): void {
  const columns = tables.flatMap((table) => catalog.tables.get(table) ?? [])
  const names = new Set<unknown>(
    columns.filter(({ type }) => /^(enum|set)\(/.test(type)).map(({ name }) => name),
  )
  const isRanked = (node: Node): boolean => names.has(columnOf(node)?.name)
  if (names.size === 0) return
  findBelow(query, (node) => {
    if (is(node, 'AliasNode') && is(node.alias, 'IdentifierNode') && isRanked(node.node))
      names.add(node.alias.name)
    return false
  })
  if (findBelow(query, (node) => is(node, 'OrderByItemNode') && isRanked(node.orderBy)))
    throw unsupported(
      'an order by an ENUM or SET over a union of physical tables',
      'such SQL through pool()',
    )
}
