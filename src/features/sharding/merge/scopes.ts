/**
 * The resolver's findings as the merger needs them. The resolver has terms for each use of a common table expression, and the
 * merger edits the text, so it has one relation for each item of a FROM.
 */

import type { QueryCatalog } from '../query/logical-catalog.ts'
import type { Analysis } from '../routing/analysis/analyze.ts'
import type { Term } from '../routing/analysis/model.ts'
import type { PlacedRelation, Referent } from '../routing/analysis/scope.ts'
import type { FromItem, Item, Query, Select, Span } from '../sql/syntax/tree.ts'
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

export function bindColumn(
  { isSame }: Scopes,
  relation: Relation,
  name: string,
): Binding | undefined {
  const column = relation.columns?.find((own) => isSame(own.name, name))
  return column && { ...column, relation }
}

/** Those of all clauses but WITH and FROM. */
export const expressionsOf = (query: Query): SyntaxNode[] =>
  childrenOf(query).filter(
    (child) => !isQuery(child) && !['table', 'derived', 'join'].includes(child.kind),
  )

const known = new WeakMap<Analysis, Scopes>()

export function scopesOf(analysis: Analysis): Scopes {
  const scopes = known.get(analysis) ?? createScopes(analysis)
  known.set(analysis, scopes)
  return scopes
}

function createScopes(analysis: Analysis): Scopes {
  const { catalog, isPostgres, fold } = analysis.schema
  const scopes: Scopes = {
    catalog,
    isPostgres,
    relations: new Map(),
    bindings: new Map(),
    results: new Map(),
    isSame: (one, other) => fold(one) === fold(other),
  }
  const relations = new Map<FromItem, Relation>()

  function relationOf(placed: PlacedRelation): Relation {
    const { item, select, isOptional, name: alias = '' } = placed
    const made = relations.get(item)
    if (made) return made
    // A recursive query is not a subquery of itself.
    const body = placed.body && !isInside(select, placed.body) ? placed.body : undefined
    const isTable = !placed.isOpen && placed.source?.reference.columnAliases.length === 0
    const table = (isTable && placed.source?.table) || ''
    const relation = {
      item,
      select,
      alias,
      table,
      body,
      isOptional,
      columns: columnsOf({ ...placed, body }),
    }
    relations.set(item, relation)
    return relation
  }

  function columnsOf({ columns, isOpen, body }: PlacedRelation): Relation['columns'] {
    const inner = body && resultsOf(body)
    if (isOpen || (body && !inner)) return undefined
    return columns.map(({ column, label: name = '' }, at) => {
      const binding = inner?.[at]?.binding
      const isPassedOn = binding?.relation.select === body && body?.extras.length === 0
      return column ?? { name, type: binding?.type, source: isPassedOn ? binding : undefined }
    })
  }

  /** A whole row is bound to its relation without a name, and so is a guess. */
  function bindingOf(referent: Referent | undefined): Binding | undefined {
    const placed = referent?.relation?.item && analysis.relations.get(referent.relation.item)
    if (!placed) return undefined
    const relation = relationOf(placed)
    const { name = '', isGuess } = referent
    const column = name ? bindColumn(scopes, relation, name) : undefined
    return isGuess ? { relation, name: '', type: column?.type } : (column ?? { relation, name })
  }

  function resultColumn(term: Term): ResultColumn | undefined {
    const { output: item, origin, label: name = '' } = term
    const node = item?.expression
    if (node?.kind !== 'star') {
      const binding = node?.kind === 'column' ? bindingOf(analysis.referents.get(node)) : undefined
      return { name, binding, ...(item && { item }) }
    }
    const candidates = [analysis.referents.get(node)?.relation, ...analysis.relations.values()]
    const owner = candidates.find((one) => origin && one?.columns.includes(origin))
    const placed = owner?.item && analysis.relations.get(owner.item)
    const relation = placed && relationOf(placed)
    const column = origin && owner && relation?.columns?.[owner.columns.indexOf(origin)]
    return relation?.alias && column?.name ? { name, binding: { ...column, relation } } : undefined
  }

  function resultsOf(query: Query): readonly ResultColumn[] | undefined {
    const { columns = [], isOpen = true } = analysis.results.get(query) ?? {}
    if (isOpen || scopes.results.has(query)) return scopes.results.get(query)
    const results = columns.map((term) => resultColumn(term))
    if (results.every((column) => column !== undefined)) scopes.results.set(query, results)
    return scopes.results.get(query)
  }

  for (const [item, placed] of analysis.relations) scopes.relations.set(item, relationOf(placed))
  for (const query of analysis.results.keys()) resultsOf(query)
  for (const [node, referent] of analysis.referents) {
    const binding = bindingOf(referent)
    if (binding) scopes.bindings.set(node, binding)
  }
  return scopes
}
