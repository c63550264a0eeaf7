/**
 * Name resolution: spells out `*`, gives each column its table, and replaces aliases by what they stand for. After that,
 * equal expressions have equal trees.
 */
import type { AggregateFunctionNode, OrderByItemNode, SelectionNode } from 'kysely'
import type { QueryCatalog } from './logical-catalog.ts'
import type { Route } from './route.ts'
import { dependentColumns, type NamedTable } from './table-keys.ts'
import {
  columnOf,
  fingerprint,
  is,
  isAggregate,
  type Node,
  raw,
  reference,
  rewrite,
  unsupported,
  written,
} from './tree.ts'

export interface ResolvedClauses {
  readonly outputs: readonly {
    readonly name: string
    /** The name that the client's `typeCast` sees, if it is another. */
    readonly label?: string
    readonly node: Node
  }[]
  readonly groups: readonly Node[]
  readonly having: Node | undefined
  readonly order: readonly OrderByItemNode[]
}

export interface ResolvedQuery extends ResolvedClauses {
  /** The declared type in lower case, if the node is a column. */
  typeOf(node: Node): string | undefined
}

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
      const aggregate = asAggregate(node, catalog)
      if (aggregate) return qualify(aggregate, aliases)
      const { table, name } = columnOf(node) ?? {}
      if (name === undefined) return undefined
      if (table !== undefined) return reference(table, name)
      const matches = columns.filter((column) => column.name === name)
      if (matches.length === 1) return matches[0]?.node
      const aliased = aliases.find((output) => output.name === name)?.node
      if (aliased !== undefined) return node === expression ? aliased : written(raw`(${aliased})`)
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

  const resolved: ResolvedQuery = {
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
  return withDependentGroups(resolved, sources, catalog)
}

/** Also `fn('SUM', …)` is an aggregate. In SQLite, `min` and `max` of several arguments are not. */
function asAggregate(node: Node, { aggregates }: QueryCatalog): AggregateFunctionNode | undefined {
  if (!is(node, 'FunctionNode') && !is(node, 'AggregateFunctionNode')) return undefined
  const func = node.func.toLowerCase()
  if (is(node, 'AggregateFunctionNode')) return func === node.func ? undefined : { ...node, func }
  if (!aggregates.has(func) || (/^(min|max)$/.test(func) && node.arguments.length > 1))
    return undefined
  return { kind: 'AggregateFunctionNode', func, aggregated: node.arguments }
}

/** Adds to the groups those columns of the result that a grouped primary key determines. */
export function withDependentGroups(
  resolved: ResolvedQuery,
  sources: readonly NamedTable[],
  catalog: QueryCatalog,
): ResolvedQuery {
  const { outputs, groups, having, order } = resolved
  const dependent = dependentColumns(groups, sources, catalog)
  if (dependent.length === 0) return resolved
  const used = new Set<string>()
  for (const root of [...outputs.map(({ node }) => node), ...order, ...(having ? [having] : [])]) {
    rewrite(root, (node) => {
      if (columnOf(node)) used.add(fingerprint(node))
      return isAggregate(node) ? node : undefined
    })
  }
  return {
    ...resolved,
    groups: [...groups, ...dependent.filter((node) => used.has(fingerprint(node)))],
  }
}
