/**
 * Name resolution: spells out `*`, gives each column its table, and replaces aliases by what they stand for. After that,
 * equal expressions have equal trees.
 */
import type { OrderByItemNode, SelectionNode } from 'kysely'
import type { QueryCatalog } from './logical-catalog.ts'
import type { Route } from './route.ts'
import { columnOf, is, type Node, raw, reference, rewrite, unsupported } from './tree.ts'

export interface ResolvedClauses {
  readonly outputs: readonly { readonly name: string; readonly node: Node }[]
  readonly groups: readonly Node[]
  readonly having: Node | undefined
  readonly order: readonly OrderByItemNode[]
}

export interface ResolvedQuery extends ResolvedClauses {
  /** The declared type in lower case, if the node is a column. */
  typeOf(node: Node): string | undefined
}

export type { QueryCatalog }

export function resolveNames({ query, sources }: Route, catalog: QueryCatalog): ResolvedQuery {
  const columns = sources.flatMap(({ alias, table }) =>
    (catalog.tables.get(table) ?? []).map(({ name, type }) => ({
      table,
      alias,
      name,
      type,
      node: reference(alias, name),
    })),
  )
  const visible = columns.filter(({ table, name }) => !catalog.invisible.has(`${table}.${name}`))

  const qualify = (expression: Node, aliases: ResolvedClauses['outputs']): Node =>
    rewrite(expression, (node) => {
      const { table, name } = columnOf(node) ?? {}
      if (name === undefined) return undefined
      if (table !== undefined) return reference(table, name)
      const matches = columns.filter((column) => column.name === name)
      if (matches.length === 1) return matches[0]?.node
      const aliased = aliases.find((output) => output.name === name)?.node
      if (aliased !== undefined) return node === expression ? aliased : raw`(${aliased})`
      throw unsupported(`a column ${name} that ${matches.length} of its tables have`, 'exactly one')
    })

  function outputsOf({ selection }: SelectionNode): ResolvedClauses['outputs'] {
    if (is(selection, 'AliasNode') && is(selection.alias, 'IdentifierNode')) {
      return [{ name: selection.alias.name, node: qualify(selection.node, []) }]
    }
    const column = columnOf(selection)
    if (column !== undefined) return [{ name: column.name, node: qualify(selection, []) }]
    if (selection.kind === 'SelectAllNode') return visible
    const table = is(selection, 'ReferenceNode') && selection.table?.table.identifier.name
    const all = visible.filter(({ alias }) => alias === table)
    if (all.length === 0) throw unsupported('a selection without a name', 'a column, or as(name)')
    return all
  }

  const outputs = (query.selections ?? []).flatMap(outputsOf)
  if (outputs.length === 0) throw unsupported('no selection', 'select() or selectAll()')

  function resolveItem(node: Node): Node {
    if (is(node, 'ValueNode')) throw unsupported('a position to group or order by', 'a name')
    return qualify(node, outputs)
  }

  /** Here, and only here, an alias hides a column. */
  function resolveOrder(node: Node): Node {
    const { table, name } = columnOf(node) ?? {}
    return (
      outputs.find((output) => table === undefined && output.name === name)?.node ??
      resolveItem(node)
    )
  }

  return {
    outputs,
    groups: (query.groupBy?.items ?? []).map(({ groupBy }) => resolveItem(groupBy)),
    having: query.having && qualify(query.having.having, outputs),
    order: (query.orderBy?.items ?? []).map((term) => ({
      ...term,
      orderBy: resolveOrder(term.orderBy),
    })),
    typeOf(node) {
      const { table, name } = columnOf(node) ?? {}
      return columns.find((column) => column.alias === table && column.name === name)?.type
    },
  }
}
