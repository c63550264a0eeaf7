/**
 * Name resolution for the merger: the relation of each column, and the column of a table behind that of a derived table.
 */

import type { QueryCatalog } from '../query/logical-catalog.ts'
import type {
  ColumnReference,
  Expression,
  FromItem,
  Identifier,
  Item,
  Query,
  Select,
  Span,
} from '../sql/syntax/tree.ts'
import { childrenOf, type SyntaxNode } from '../sql/syntax/walk.ts'

/** A table, derived table or common table expression, as one SELECT names it. */
export interface Relation {
  readonly item: FromItem
  readonly select: Select
  readonly alias: string
  /** Empty unless it is a table. */
  readonly table: string
  readonly body: Query | undefined
  /** `undefined` if they are not known. */
  readonly columns: readonly RelationColumn[] | undefined
  /** Whether an outer join can fill it with nulls. */
  readonly isOptional: boolean
}

interface RelationColumn {
  readonly name: string
  readonly type?: string | undefined
  readonly isNullable?: boolean
  /** The column that a derived table passes on. */
  readonly source?: Binding | undefined
}

export interface Binding extends RelationColumn {
  readonly relation: Relation
}

/** An output, after `*` is spelled out. */
export interface ResultColumn {
  /** Empty if the database makes it up. */
  readonly name: string
  readonly item?: Item
  readonly binding: Binding | undefined
}

export interface Scopes {
  readonly catalog: QueryCatalog
  readonly isPostgres: boolean
  readonly relations: Map<SyntaxNode, Relation>
  readonly bindings: Map<SyntaxNode, Binding>
  /** Has no entry if a `*` cannot be spelled out. */
  readonly results: Map<Query, readonly ResultColumn[]>
  isSame(column: string, other: string): boolean
}

interface Environment {
  /** The innermost first. */
  readonly levels: readonly (readonly Relation[])[]
  readonly commonTables: NonNullable<Query['with']>['tables']
  /** The outputs that a column without a table can name. */
  readonly aliases?: readonly string[]
}

export const isQuery = (node: SyntaxNode): node is Query =>
  node.kind === 'select' || node.kind === 'set operation' || node.kind === 'values'

export const isInside = (inner: Span, outer: Span): boolean =>
  inner.start >= outer.start && inner.end <= outer.end

export const relationsOf = ({ relations }: Scopes, select: Select): Relation[] =>
  [...relations.values()].filter((relation) => relation.select === select)

/** An expression and its parts, without those of its subqueries. */
export const partsOf = (node: SyntaxNode): SyntaxNode[] =>
  node.kind === 'subquery' ? [node] : [node, ...childrenOf(node).flatMap(partsOf)]

export const resultParts = ({ outputs, having, order }: Select): SyntaxNode[] =>
  [...outputs, ...order, ...(having ? [having] : [])].flatMap(({ expression }) =>
    partsOf(expression),
  )

export const isAggregateCall = ({ catalog }: Scopes, node: SyntaxNode): boolean =>
  node.kind === 'call' &&
  !node.window &&
  (catalog.aggregates.has(node.name) || /^json_(array|object)agg$/.test(node.name))

export function bindColumn(
  { isSame }: Scopes,
  relation: Relation,
  name: string,
): Binding | undefined {
  const column = relation.columns?.find((own) => isSame(own.name, name))
  return column && { ...column, relation }
}

export function resolveScopes(tree: Query, catalog: QueryCatalog, isPostgres: boolean): Scopes {
  const scopes: Scopes = {
    catalog,
    isPostgres,
    relations: new Map(),
    bindings: new Map(),
    results: new Map(),
    isSame: (one, other) =>
      isPostgres ? one === other : one.toLowerCase() === other.toLowerCase(),
  }
  visit(scopes, tree, { levels: [], commonTables: [] })
  return scopes
}

function visit(scopes: Scopes, node: SyntaxNode, outer: Environment): void {
  if (node.kind === 'column' || node.kind === 'star') {
    const binding = lookUp(scopes, node, outer)
    if (binding) scopes.bindings.set(node, binding)
    return
  }
  let environment = outer
  const commonTables = (isQuery(node) && node.with?.tables) || []
  for (const table of commonTables) {
    visit(scopes, table.body, environment)
    environment = { ...environment, commonTables: [table, ...environment.commonTables] }
  }
  if (node.kind === 'select') visitSelect(scopes, node, { ...environment, aliases: [] })
  else
    for (const child of childrenOf(node).slice(commonTables.length))
      visit(scopes, child, environment)
  const first = node.kind === 'set operation' && scopes.results.get(node.left)
  if (first)
    scopes.results.set(
      node,
      first.map(({ name }) => ({ name, binding: undefined })),
    )
}

/** A whole row is bound to its relation without a name. */
function lookUp(
  scopes: Scopes,
  { kind, path }: ColumnReference,
  { levels, aliases }: Environment,
): Binding | undefined {
  const name = kind === 'star' ? '' : (path.at(-1) as Identifier).name
  const table = path.at(kind === 'star' ? -1 : -2)?.name
  for (const level of table === undefined && name ? levels : []) {
    const found = level.flatMap((relation) => bindColumn(scopes, relation, name) ?? [])
    if (found.length === 1) return found[0]
    // USING merges two columns, or else the database rejects the name.
    const unclear = found[0]?.relation ?? level.find(({ columns }) => !columns)
    if (!found[0] && aliases?.some((alias) => scopes.isSame(alias, name))) return undefined
    if (unclear) return { relation: unclear, name: '', type: found[0]?.type }
  }
  const relation = levels.flat().find(({ alias }) => alias && alias === (table ?? name))
  if (relation === undefined) return undefined
  return table && name
    ? (bindColumn(scopes, relation, name) ?? { relation, name })
    : { relation, name: '' }
}

function visitSelect(scopes: Scopes, select: Select, outer: Environment): void {
  const own: Relation[] = []
  const within = (level: readonly Relation[]) => ({ ...outer, levels: [level, ...outer.levels] })
  let mergesColumns = false

  function add(item: FromItem, isOptional: boolean): void {
    if (item.kind === 'join') {
      const first = own.length
      add(item.left, isOptional || item.type === 'right' || item.type === 'full')
      add(item.right, isOptional || item.type === 'left' || item.type === 'full')
      if (item.on) visit(scopes, item.on.expression, within(own.slice(first)))
      mergesColumns ||= item.using !== undefined
      return
    }
    if (item.kind === 'derived')
      visit(
        scopes,
        item.source,
        item.isLateral || item.source.kind !== 'subquery' ? within(own) : outer,
      )
    const relation = { item, select, isOptional, ...describe(scopes, item, outer) }
    scopes.relations.set(item, relation)
    own.push(relation)
  }

  for (const item of select.from?.items ?? []) add(item, false)
  const aliases = select.outputs.map(outputName)
  const early = new Set<unknown>([...select.outputs, select.where].map((item) => item?.expression))
  for (const child of expressionsOf(select))
    visit(scopes, child, { ...within(own), aliases: early.has(child) ? [] : aliases })
  const lists = select.outputs.flatMap((item, at): (readonly ResultColumn[] | undefined)[] => {
    const { expression } = item
    const binding = scopes.bindings.get(expression)
    if (expression.kind !== 'star') return [[{ name: aliases[at] ?? '', item, binding }]]
    if (binding) return [visibleColumns(scopes, binding.relation)]
    return mergesColumns || expression.path[0]
      ? [undefined]
      : own.map((one) => visibleColumns(scopes, one))
  })
  if (lists.every((list) => list !== undefined)) scopes.results.set(select, lists.flat())

  function outputName({ alias, expression }: Select['outputs'][number]): string {
    return alias?.name ?? impliedName(expression, scopes.isPostgres)
  }
}

/** Those of all clauses but WITH and FROM. */
export const expressionsOf = (query: Query): SyntaxNode[] =>
  childrenOf(query).filter(
    (child) => !isQuery(child) && !['table', 'derived', 'join'].includes(child.kind),
  )

function impliedName(expression: Expression, isPostgres: boolean): string {
  if (expression.kind === 'column') return expression.path.at(-1)?.name ?? ''
  if (!isPostgres) return ''
  if (expression.kind === 'cast') return impliedName(expression.operand, isPostgres)
  return expression.kind === 'call' && expression.name !== 'trim' ? expression.name : ''
}

function visibleColumns({ catalog }: Scopes, relation: Relation): ResultColumn[] | undefined {
  if (!relation.alias || relation.columns?.some(({ name }) => !name)) return undefined
  return relation.columns
    ?.filter(({ name }) => !catalog.invisible.has(`${relation.table}.${name}`))
    .map((column) => ({ name: column.name, binding: { ...column, relation } }))
}

function describe(
  { catalog, results }: Scopes,
  item: Exclude<FromItem, { kind: 'join' }>,
  { commonTables }: Environment,
): Pick<Relation, 'alias' | 'table' | 'body' | 'columns'> {
  const name = item.kind === 'table' ? item.name.name : ''
  const alias = item.alias?.name ?? name
  const common = commonTables.find(
    (table) => item.kind === 'table' && !item.schema && table.name.name === name,
  )
  if (item.kind === 'table' && !common) {
    const columns = catalog.tables.get(name)
    const isKnown = columns?.length && item.columnAliases.length === 0
    return {
      alias,
      table: isKnown ? name : '',
      body: undefined,
      columns: isKnown ? columns : undefined,
    }
  }
  const body =
    item.kind === 'derived' && item.source.kind === 'subquery'
      ? item.source.query
      : (common?.body as Query | undefined)
  const columns = (body && results.get(body))?.map(({ name: own, binding }, at) => ({
    name: (item.columnAliases[at] ?? common?.columnAliases[at])?.name ?? own,
    type: binding?.type,
    source: binding?.relation.select === body && body?.extras.length === 0 ? binding : undefined,
  }))
  return { alias, table: '', body, columns }
}
