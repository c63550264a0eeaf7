/**
 * Converts a SELECT that the pool has parsed into the input of the merger in `query/merging`, which works on Kysely's nodes.
 *
 * The merger needs to see only columns, aggregates, subqueries and parameters. So an expression becomes a slice of the user's text,
 * with a node in each such place, called a *hole*:
 *
 *     sum(o.total) * 1.2 + o.fee      →      raw`${aggregate} * 1.2 + ${reference}`
 *
 * What the merger must not take apart, such as a window call or a correlated subquery, is marked as `computedInShard`. It then looks
 * like a column: each shard computes it, and the final query reads the value.
 */
import type { AggregateFunctionNode } from 'kysely'
import { isDecomposable } from '../query/merging/aggregates.ts'
import { lostInLiterals } from '../query/merging/mysql-merge.ts'
import { type ResolvedQuery, withDependentGroups } from '../query/names.ts'
import { columnOf, fingerprint, type Node, raw, reference, written } from '../query/tree.ts'
import { isAggregate } from '../routing/analysis/shape.ts'
import type { Call, ColumnReference, Expression, Item, Select, Span } from '../sql/syntax/tree.ts'
import { childrenOf, type SyntaxNode } from '../sql/syntax/walk.ts'
import { isCorrelated, keepsRowsApart, windowsOf } from './locality.ts'
import { isPartitioned, type Partitions } from './partitions.ts'
import { refusal } from './plan.ts'
import { parameterNode, type Source, spanNode } from './printer.ts'
import {
  type Binding,
  bindColumn,
  isInside,
  partsOf,
  type ResultColumn,
  relationsOf,
  type Scopes,
} from './scopes.ts'

export interface Clauses extends ResolvedQuery {
  readonly distinctOn: readonly Node[] | undefined
  bindingOf(node: Node): Binding | undefined
}

type Hole = Extract<Expression, Span>
/** Finds the output that a name stands for in some clause. */
type AliasRule = (node: Expression) => Node | undefined

const noAliases: AliasRule = () => undefined
/** The outermost holes. Only those kinds of syntax node have a position in the text. */
const holesOf = (node: SyntaxNode): Hole[] =>
  'start' in node ? [node as Hole] : childrenOf(node).flatMap(holesOf)

const isCompound = (node: Expression): boolean => !('start' in node) && holesOf(node).length > 0

type Part = Source['replacements'][number]

/** The text of the span, with each part replaced by its node. */
function fillSpan(text: string, span: Span, unsorted: Part[]): Node {
  const parts = unsorted.sort((one, other) => one.start - other.start)
  const fragments = [...parts, { start: span.end }].map(({ start }, at) =>
    text.slice(parts[at - 1]?.end ?? span.start, start),
  )
  return written(raw(fragments, ...parts.map(({ node }) => node)))
}

const computedInShard = (sql: Node) => ({ kind: 'ReferenceNode', written: sql }) as const

/** The arguments of an aggregate on Postgres whose operands cannot leave their shard: whole rows, and correlated subqueries. */
function shardArguments(scopes: Scopes, call: Call): Part[] {
  const isRow = (node: SyntaxNode) => {
    const binding = scopes.bindings.get(node)
    const path = node.kind === 'column' || node.kind === 'star' ? node.path : []
    return binding?.name === '' && path.at(-1)?.name === binding.relation.alias
  }
  const stays = (node: SyntaxNode) =>
    isRow(node) || (node.kind === 'subquery' && isCorrelated(scopes, node.query))
  if (!scopes.isPostgres || call.isDistinct) return []
  const json = /^(jsonb?)_(object_)?agg$/.exec(call.name)?.[1]
  return call.arguments
    .filter(({ expression }) => partsOf(expression).some(stays))
    .map((item) => {
      const isObjectKey = json && item !== call.arguments.at(-1)
      let sql: Node = spanNode(item)
      // The call makes one value of a whole row, which would otherwise be spread over columns.
      if (!isObjectKey) sql = raw`${json ? `to_${json}` : 'coalesce'}(${sql})`
      // A subquery must not run for the rows that FILTER leaves out, where it might fail.
      if (call.filter) sql = raw`case when ${spanNode(call.filter)} then ${sql} end`
      return { ...item, node: computedInShard(sql) }
    })
}

/** Two uses of a column of USING must be equal nodes. */
function unboundSql(text: string, column: ColumnReference): Node {
  return column.path[1] ? spanNode(column) : raw`${text.slice(column.start, column.end)}`
}

class Converter {
  /** The declared types of the values that are not plain columns. */
  readonly types: Map<Node, string | undefined> = new Map()
  readonly #source: Source
  readonly #partitions: Partitions
  readonly #scopes: Scopes

  constructor(source: Source, partitions: Partitions) {
    this.#source = source
    this.#partitions = partitions
    this.#scopes = partitions.scopes
  }

  convert(item: Item, rule: AliasRule = noAliases): Node {
    const { expression } = item
    const aliased = rule(expression)
    if (aliased) return aliased
    if ('start' in expression) return this.#hole(expression, rule)
    return this.#slice(item, holesOf(expression), rule)
  }

  /** @param given the parts that are already converted. */
  #slice(span: Span, holes: Hole[], rule: AliasRule, given: Part[] = []): Node {
    const others = holes.filter((hole) => !given.some((part) => isInside(hole, part)))
    const parts = others.map((hole) => {
      const aliased = rule(hole)
      return { ...hole, node: aliased ? written(raw`(${aliased})`) : this.#hole(hole, rule) }
    })
    return fillSpan(this.#source.statement.text, span, [...given, ...parts])
  }

  #hole(hole: Hole, rule: AliasRule): Node {
    const { text } = this.#source.statement
    if (hole.kind === 'parameter') return parameterNode(this.#source, hole)
    if (hole.kind === 'call') return this.#call(hole, rule)
    if (hole.kind === 'subquery') return this.#subquery(hole)
    if (hole.kind === 'variable' || hole.path.length === 0)
      return written(raw`${text.slice(hole.start, hole.end)}`)
    const binding = this.#scopes.bindings.get(hole)
    if (binding?.name && binding.relation.alias)
      return reference(binding.relation.alias, binding.name)
    const node = computedInShard(unboundSql(text, hole))
    this.types.set(node, binding?.type)
    return node
  }

  #call(call: Call, rule: AliasRule): Node {
    if (call.window) return computedInShard(spanNode(call))
    if (isAggregate(this.#scopes, call)) return this.#aggregate(call)
    const fixed = this.#source.replacements.find(
      ({ start, end }) => start === call.start && end === call.end,
    )
    // An argument can be an expression of GROUP BY.
    const given = call.arguments
      .filter(({ expression }) => this.#scopes.isPostgres && isCompound(expression))
      .map((item) => ({ ...item, node: this.convert(item, rule) }))
    return fixed?.node ?? this.#slice(call, childrenOf(call).flatMap(holesOf), rule, given)
  }

  /** A subquery that depends on the row or on its shard is computed there. Any other is a constant to the merger. */
  #subquery(subquery: Extract<Hole, { kind: 'subquery' }>): Node {
    const { start, end, query } = subquery
    const isOfRow = isCorrelated(this.#scopes, query) || isPartitioned(this.#partitions, subquery)
    const node = {
      kind: isOfRow ? 'ReferenceNode' : 'ValueNode',
      // Without its parentheses, since routing can add an alias after them.
      written: raw`(${spanNode({ start: start + 1, end: end - 1 })})`,
    } as const
    this.types.set(node, this.#scopes.results.get(query)?.[0]?.binding?.type)
    return node
  }

  #aggregate(call: Call): AggregateFunctionNode {
    const node: AggregateFunctionNode = {
      kind: 'AggregateFunctionNode',
      func: call.schema ? `${call.schema}.${call.name}` : call.name,
      aggregated: call.arguments.map((item) => this.#aggregatedValue(item)),
      distinct: call.isDistinct,
      ...(call.filter && { filter: { kind: 'WhereNode', where: this.convert(call.filter) } }),
    }
    if (isDecomposable(node)) return node
    // The final query runs it as it is written, over the values of all rows.
    const items = call.order.map(
      (item) => ({ kind: 'OrderByItemNode', orderBy: this.convert(item) }) as const,
    )
    const given = shardArguments(this.#scopes, call)
    const own = { written: this.#slice(call, childrenOf(call).flatMap(holesOf), noAliases, given) }
    const aggregated = given.length > 0 ? [] : node.aggregated
    return { ...node, ...own, aggregated, orderBy: { kind: 'OrderByNode', items } }
  }

  #aggregatedValue(item: Item): Node {
    const isWholeRow = item.expression.kind === 'star' && item.expression.path.length > 0
    // As a column of the partial query, `t.*` would be spread.
    return isWholeRow ? computedInShard(raw`coalesce(${spanNode(item)})`) : this.convert(item)
  }
}

/**
 * A bare name can mean an output or a column, and each clause has its own preference:
 * - `anyAlias`, for ORDER BY and DISTINCT ON: the output.
 * - `columnFirst`, for GROUP BY: the column, if there is one.
 * - `groupFirst`, for MySQL's HAVING: the output, unless the name is a grouped column.
 */
function aliasRules(scopes: Scopes, select: Select, outputs: Clauses['outputs']) {
  const { bindings } = scopes
  const anyAlias: AliasRule = (node) => {
    const name = node.kind === 'column' && node.path.length === 1 && node.path[0]?.name
    const named = outputs.filter((output) => name && scopes.isSame(output.name, name))
    if (new Set(named.map((output) => fingerprint(output.node))).size > 1)
      throw refusal(`the name ${name}, which several outputs have`, 'Name its table')
    return named[0]?.node
  }
  const columnFirst: AliasRule = (node) => (bindings.has(node) ? undefined : anyAlias(node))
  const groupFirst: AliasRule = (node) => {
    const column = bindings.get(node)
    const isGrouped =
      column &&
      select.groups.some(({ expression }) => bindings.get(expression)?.name === column.name)
    return isGrouped ? undefined : anyAlias(node)
  }

  return { anyAlias, columnFirst, groupFirst }
}

/** The outputs have the names of the result, which can be empty or repeated. */
export function resolveClauses(source: Source, partitions: Partitions, select: Select): Clauses {
  const { scopes } = partitions
  const { isPostgres } = scopes
  const converter = new Converter(source, partitions)
  const relations = relationsOf(scopes, select)
  const results = requireMergeable(source, partitions, select)
  const outputs = results.map(({ name, item, binding }) => ({
    name,
    node: item ? converter.convert(item) : reference(binding?.relation.alias ?? '', name),
  }))

  const { anyAlias, columnFirst, groupFirst } = aliasRules(scopes, select, outputs)

  /** A term of GROUP BY, ORDER BY or DISTINCT ON: a position, a name, or an expression, in which only MySQL sees aliases. */
  function convertTerm(item: Item, rule: AliasRule): Node {
    const { expression } = item
    const isPosition =
      expression.kind === 'literal' &&
      expression.type === 'number' &&
      /^-?\d+$/.test(expression.value)
    const output = isPosition ? outputs[Number(expression.value) - 1] : undefined
    // mysql2 writes a value into the text, where a number becomes a position.
    const mayBecomePosition = expression.kind === 'parameter' && !isPostgres
    if ((isPosition && !output) || mayBecomePosition)
      throw refusal('this position in GROUP BY or ORDER BY', 'Name the column')
    return (
      output?.node ??
      rule(expression) ??
      converter.convert(item, isPostgres ? noAliases : columnFirst)
    )
  }

  function bindingOf(node: Node): Binding | undefined {
    const column = columnOf(node)
    const relation = column && relations.find(({ alias }) => alias === column.table)
    return relation && bindColumn(scopes, relation, column.name)
  }

  const resolved: ResolvedQuery = {
    outputs,
    groups: select.groups.map((item) => convertTerm(item, columnFirst)),
    having: select.having && converter.convert(select.having, isPostgres ? noAliases : groupFirst),
    order: select.order.map((item) => ({
      kind: 'OrderByItemNode',
      orderBy: convertTerm(item, anyAlias),
      direction: raw`${item.direction}`,
    })),
    typeOf: (node) => converter.types.get(node) ?? bindingOf(node)?.type,
  }
  const { distinct } = select
  const distinctOn =
    typeof distinct === 'boolean' ? undefined : distinct.map((item) => convertTerm(item, anyAlias))
  return { ...withDependentGroups(resolved, relations, scopes.catalog), bindingOf, distinctOn }
}

/** Refuses what no merge could compute correctly. @returns the columns of the result. */
function requireMergeable(
  source: Source,
  partitions: Partitions,
  select: Select,
): readonly ResultColumn[] {
  const { extras, distinct, outputs, order, having } = select
  if (extras[0]) throw refusal(extras[0].name.toUpperCase())
  const { scopes } = partitions
  const comparesRows = typeof distinct !== 'boolean' || windowsOf(select).length > 0
  if (comparesRows && !keepsRowsApart(partitions, select))
    throw refusal(
      'a window or DISTINCT ON that spans shards',
      'Partition it by the shard key, or name one shard key',
    )
  const results = scopes.results.get(select)
  const hasUnexpandedStar = results?.some(
    ({ item }) => item && source.statement.text[item.end - 1] === '*',
  )
  if (!results?.length || hasUnexpandedStar)
    throw refusal('* over USING, a function or unnamed columns', 'List the columns')
  if (scopes.isPostgres) return results
  for (const { expression } of [...outputs, ...order, ...(having ? [having] : [])]) {
    if (partsOf(expression).some((node) => isAggregate(scopes, node)))
      requireExactGroups(source, scopes, expression)
  }
  return results
}

/** Beside an aggregate, MySQL's final query has a grouped column as a literal. An ENUM is then a text. */
function requireExactGroups(source: Source, scopes: Scopes, node: SyntaxNode): void {
  if (node.kind === 'subquery' || isAggregate(scopes, node)) return
  const children = childrenOf(node)
  const operator = node.kind === 'operation' ? node.operator : ''
  const isText = (part: SyntaxNode): boolean =>
    part.kind === 'parameter'
      ? typeof source.values[part.index] === 'string'
      : part.kind === 'literal' && part.type === 'string'
  for (const child of children) {
    const { name, type = '' } = scopes.bindings.get(child) ?? {}
    // A comparison with texts gives the same answer for the literal, and so does IS NULL.
    const comparesText =
      /^(=|in|comparison)$/.test(operator) &&
      /^(enum|set|longtext)/.test(type) &&
      children.every((part) => part === child || isText(part))
    if (lostInLiterals.test(type) && !comparesText && !operator.startsWith('is '))
      throw refusal(
        `${name}, of the type ${type}, in one expression with an aggregate`,
        'Test it in WHERE',
      )
    requireExactGroups(source, scopes, child)
  }
}
