/**
 * From a parsed SELECT to the merger's nodes: slices of its text, with holes for columns, calls, subqueries and parameters.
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
const holesOf = (node: SyntaxNode): Hole[] =>
  'start' in node ? [node as Hole] : childrenOf(node).flatMap(holesOf)

const isCompound = (node: Expression): boolean => !('start' in node) && holesOf(node).length > 0

type Part = Source['replacements'][number]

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
      const value = raw`${json ? `to_${json}` : 'coalesce'}(${spanNode(item)})`
      const isKey = json && item !== call.arguments.at(-1)
      const sql = isKey ? spanNode(item) : value
      return {
        ...item,
        node: computedInShard(
          call.filter ? raw`case when ${spanNode(call.filter)} then ${sql} end` : sql,
        ),
      }
    })
}

/** Two uses of a column of USING must be equal nodes. */
function unboundSql(text: string, column: ColumnReference): Node {
  return column.path[1] ? spanNode(column) : raw`${text.slice(column.start, column.end)}`
}

type Slice = (span: Span, holes: Hole[], rule: AliasRule, given: Part[]) => Node

function convertAggregate(
  scopes: Scopes,
  call: Call,
  convert: (item: Item) => Node,
  slice: Slice,
): AggregateFunctionNode {
  const node: AggregateFunctionNode = {
    kind: 'AggregateFunctionNode',
    func: call.schema ? `${call.schema}.${call.name}` : call.name,
    // As a column of the partial query, `t.*` would be spread.
    aggregated: call.arguments.map((item) =>
      item.expression.kind === 'star' && item.expression.path[0]
        ? computedInShard(raw`coalesce(${spanNode(item)})`)
        : convert(item),
    ),
    distinct: call.isDistinct,
    ...(call.filter && { filter: { kind: 'WhereNode', where: convert(call.filter) } }),
  }
  if (isDecomposable(node)) return node
  const items = call.order.map(
    (item) => ({ kind: 'OrderByItemNode', orderBy: convert(item) }) as const,
  )
  const given = shardArguments(scopes, call)
  const own = { written: slice(call, childrenOf(call).flatMap(holesOf), noAliases, given) }
  return {
    ...node,
    ...own,
    ...(given[0] && { aggregated: [] }),
    orderBy: { kind: 'OrderByNode', items },
  }
}

function createConverter(source: Source, partitions: Partitions) {
  const { scopes } = partitions
  const { text } = source.statement
  /** Of the values that are not plain columns. */
  const types = new Map<Node, string | undefined>()

  /** @param given the parts that are already converted. */
  function slice(span: Span, holes: Hole[], rule: AliasRule, given: Part[] = []): Node {
    const others = holes.filter((hole) => !given.some((part) => isInside(hole, part)))
    const parts = others.map((hole) => {
      const aliased = rule(hole)
      return { ...hole, node: aliased ? written(raw`(${aliased})`) : convertHole(hole, rule) }
    })
    return fillSpan(text, span, [...given, ...parts])
  }

  function rowValue(sql: Node, binding: Binding | undefined): Node {
    const node = computedInShard(sql)
    types.set(node, binding?.type)
    return node
  }

  function convertHole(hole: Hole, rule: AliasRule): Node {
    if (hole.kind === 'parameter') return parameterNode(source, hole)
    if (hole.kind === 'call') {
      if (hole.window) return rowValue(spanNode(hole), undefined)
      if (isAggregate(scopes, hole)) return convertAggregate(scopes, hole, convert, slice)
      const fixed = source.replacements.find(
        ({ start, end }) => start === hole.start && end === hole.end,
      )
      // An argument can be an expression of GROUP BY.
      const given = hole.arguments
        .filter(({ expression }) => scopes.isPostgres && isCompound(expression))
        .map((item) => ({ ...item, node: convert(item, rule) }))
      return fixed?.node ?? slice(hole, childrenOf(hole).flatMap(holesOf), rule, given)
    }
    if (hole.kind === 'subquery') {
      // Without its parentheses, since routing can add an alias after them.
      const inner = { start: hole.start + 1, end: hole.end - 1 }
      const isOfRow = isCorrelated(scopes, hole.query) || isPartitioned(partitions, hole)
      const node = {
        kind: isOfRow ? 'ReferenceNode' : 'ValueNode',
        written: raw`(${spanNode(inner)})`,
      } as const
      types.set(node, scopes.results.get(hole.query)?.[0]?.binding?.type)
      return node
    }
    if (hole.kind === 'variable' || hole.path.length === 0)
      return written(raw`${text.slice(hole.start, hole.end)}`)
    const binding = scopes.bindings.get(hole)
    return binding?.name && binding.relation.alias
      ? reference(binding.relation.alias, binding.name)
      : rowValue(unboundSql(text, hole), binding)
  }

  function convert(item: Item, rule = noAliases): Node {
    const { expression } = item
    return (
      rule(expression) ??
      ('start' in expression
        ? convertHole(expression, rule)
        : slice(item, holesOf(expression), rule))
    )
  }
  return { convert, types }
}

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
  const groupFirst: AliasRule = (node) =>
    select.groups.some(
      ({ expression }) =>
        bindings.has(node) && bindings.get(expression)?.name === bindings.get(node)?.name,
    )
      ? undefined
      : anyAlias(node)

  return { anyAlias, columnFirst, groupFirst }
}

/** The outputs have the names of the result, which can be empty or repeated. */
export function resolveClauses(source: Source, partitions: Partitions, select: Select): Clauses {
  const { scopes } = partitions
  const { isPostgres } = scopes
  const { convert, types } = createConverter(source, partitions)
  const relations = relationsOf(scopes, select)
  const results = requireMergeable(source, partitions, select)
  const outputs = results.map(({ name, item, binding }) => ({
    name,
    node: item ? convert(item) : reference(binding?.relation.alias ?? '', name),
  }))

  const { anyAlias, columnFirst, groupFirst } = aliasRules(scopes, select, outputs)

  function convertTerm(item: Item, rule: AliasRule): Node {
    const { expression } = item
    const isPosition =
      expression.kind === 'literal' &&
      expression.type === 'number' &&
      /^-?\d+$/.test(expression.value)
    const output = isPosition ? outputs[Number(expression.value) - 1] : undefined
    if (isPosition ? !output : expression.kind === 'parameter' && !isPostgres)
      throw refusal('this position in GROUP BY or ORDER BY', 'Name the column')
    return output?.node ?? rule(expression) ?? convert(item, isPostgres ? noAliases : columnFirst)
  }

  function bindingOf(node: Node): Binding | undefined {
    const column = columnOf(node)
    const relation = column && relations.find(({ alias }) => alias === column.table)
    return relation && bindColumn(scopes, relation, column.name)
  }

  const resolved: ResolvedQuery = {
    outputs,
    groups: select.groups.map((item) => convertTerm(item, columnFirst)),
    having: select.having && convert(select.having, isPostgres ? noAliases : groupFirst),
    order: select.order.map((item) => ({
      kind: 'OrderByItemNode',
      orderBy: convertTerm(item, anyAlias),
      direction: raw`${item.direction}`,
    })),
    typeOf: (node) => types.get(node) ?? bindingOf(node)?.type,
  }
  const { distinct } = select
  const distinctOn =
    typeof distinct === 'boolean' ? undefined : distinct.map((item) => convertTerm(item, anyAlias))
  return { ...withDependentGroups(resolved, relations, scopes.catalog), bindingOf, distinctOn }
}

function requireMergeable(
  source: Source,
  partitions: Partitions,
  select: Select,
): readonly ResultColumn[] {
  const { extras, distinct, outputs, order, having } = select
  if (extras[0]) throw refusal(extras[0].name.toUpperCase())
  const { scopes } = partitions
  if (
    (typeof distinct !== 'boolean' || windowsOf(select)[0]) &&
    !keepsRowsApart(partitions, select)
  )
    throw refusal(
      'a window or DISTINCT ON that spans shards',
      'Partition it by the shard key, or name one shard key',
    )
  const results = scopes.results.get(select)
  if (
    !results?.length ||
    results.some(({ item }) => item && source.statement.text[item.end - 1] === '*')
  )
    throw refusal('* over USING, a function or unnamed columns', 'List the columns')
  for (const { expression } of scopes.isPostgres
    ? []
    : [...outputs, ...order, ...(having ? [having] : [])])
    if (partsOf(expression).some((node) => isAggregate(scopes, node)))
      requireExactGroups(source, scopes, expression)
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
