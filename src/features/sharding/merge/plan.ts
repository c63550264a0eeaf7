/**
 * Plans a query of several shard keys. A subquery that no shard can answer alone is merged in a step before the query, if it is
 * not correlated. Any other obstacle is a refusal.
 *
 *     SELECT * FROM orders WHERE cents > (SELECT avg(cents) FROM orders)
 *       → a step with the goal `rows` for the subquery, and one with the goal `result` for the query
 */

import type { Page } from '../query/merging/split.ts'
import { isAggregate } from '../routing/analysis/shape.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { FromItem, Item, Join, Query, Select } from '../sql/syntax/tree.ts'
import { descendants, joinedItems, type SyntaxNode } from '../sql/syntax/walk.ts'
import { hasVolatile, isVolatile } from '../sql/volatile.ts'
import { anchorOf, findInCorrelated, findObstacle, isCorrelated } from './locality.ts'
import { isPartitioned, type Partitioning, type Partitions, tablesIn } from './partitions.ts'
import {
  bindColumn,
  isInside,
  isQuery,
  partsOf,
  type Relation,
  relationsOf,
  resultParts,
  type Scopes,
} from './scopes.ts'

export interface Step {
  readonly select: Select
  readonly page: Page
  /**
   * `rows` replaces a subquery by its merged rows. `keys` replaces the LIMIT of a derived table by the primary keys of that page,
   * so that the rows stay in their shards and can be joined there. `matches` replaces the subquery of an EXISTS by the primary
   * keys of the broadcast rows for which it holds.
   */
  readonly goal: 'result' | 'rows' | 'keys' | 'matches'
  /** The left join from broadcast tables that anchors the rows, if it is one. */
  readonly outerJoin: Join | undefined
}

export interface MergePlan {
  readonly partitions: Partitions
  /** If none has the goal `result`, any database can run the query after them. */
  readonly steps: readonly Step[]
}

export const refusal = (feature: string, remedy = 'Add a condition on one shard key'): Error =>
  unsupportedSql(`A query over several shard keys cannot have ${feature}`, remedy)

export const impliedOrderRefusal = (): Error =>
  refusal(
    'an order that only a subquery states',
    'Repeat its ORDER BY in the outer query or aggregate',
  )

/** Returns `undefined` if a count is not a plain number. */
export function pageOf({ limit, offset }: Query, values: readonly unknown[]): Page | undefined {
  function countOf(item: Item | undefined, otherwise: number): number {
    let node = item?.expression
    while (node?.kind === 'cast') node = node.operand
    if (node === undefined || (node.kind === 'literal' && node.type === 'null')) return otherwise
    if (node.kind !== 'parameter' && node.kind !== 'literal') return Number.NaN
    const value = node.kind === 'parameter' ? values[node.index] : node.value
    if (value === null) return otherwise
    if (!/^\d+$/.test(String(value))) return Number.NaN
    return Math.min(Number(value), Number.MAX_SAFE_INTEGER)
  }
  const start = countOf(offset, 0)
  const end = start + countOf(limit, Number.POSITIVE_INFINITY)
  if (Number.isNaN(end)) return undefined
  // MySQL has no OFFSET without a LIMIT, so ORMs write one that no table reaches.
  return { start, end: end < 1e13 ? end : Number.POSITIVE_INFINITY }
}

export function planMerge(
  tree: Query,
  values: readonly unknown[],
  scopes: Scopes,
  partitioning: Partitioning,
): MergePlan {
  const steps = new Map<Query, Step>()
  const staged = new Set<SyntaxNode>()
  const nodes = descendants(tree)
  function isPaged(query: Query): boolean {
    const page = pageOf(query, values)
    return !steps.has(query) && (page?.start !== 0 || Number.isFinite(page.end))
  }
  const partitions: Partitions = { ...partitioning, scopes, staged, isPaged }
  for (const node of nodes) requireStateless(partitions, node)

  function addStep(select: Select, goal: Step['goal'], outerJoin?: Join): void {
    let page = pageOf(select, values)
    if (page === undefined) throw refusal('this LIMIT or OFFSET', 'Pass a whole number, from 0')
    if (nodes.some((node) => testsExistence(node, select)))
      page = { ...page, end: Math.min(page.end, page.start + 1) }
    // Steps run in the order of the map, so one that is planned again moves to its end.
    steps.delete(select)
    steps.set(select, { select, page, goal, outerJoin })
    if (goal === 'rows' || goal === 'matches') staged.add(select)
  }

  function plan(query: Query, goal: Step['goal']): void {
    const ordered = query.kind === 'select' && orderedSource(partitions, query)
    if (ordered) plan(ordered, 'rows')
    // Each round merges one subquery beforehand, until the rest is local.
    while (isPartitioned(partitions, query)) {
      const { obstacle, outerJoin } = prove(partitions, query)
      if (!obstacle) {
        addStep(query as Select, goal, outerJoin)
        return
      }
      const { node, subquery } = obstacle
      if (!subquery) {
        if (ordered) throw impliedOrderRefusal()
        throw refusal(
          `a join or correlated subquery that needs rows of ${tablesIn(partitions, node)[0]?.name.name} from other shards`,
          'Start from a sharded table and join on the shard key or along a foreign key, or use two queries',
        )
      }
      if (isCorrelated(scopes, subquery)) addStep(subquery as Select, 'matches')
      else if (node === subquery && canPin(partitions, subquery)) plan(subquery, 'keys')
      else plan(subquery, 'rows')
    }
    if (goal === 'rows' && !staged.has(query) && isRandom(scopes, query))
      addStep(query as Select, goal)
  }

  // The copies of a broadcast table can break ties differently, so one of them chooses such a page for all.
  for (const node of nodes.toReversed()) {
    const isChoice = node.kind === 'select' && node !== tree && node.from && isPaged(node)
    if (isChoice && !isPartitioned(partitions, node) && !isCorrelated(scopes, node))
      addStep(node, canRereadRows(scopes, node) ? 'keys' : 'rows')
  }
  for (const node of nodes)
    if (node !== tree && needsOneEvaluation(partitions, node)) plan(node, 'rows')
  plan(tree, 'result')
  for (const select of [...steps.keys()].slice(0, -1)) requireFixedRows(scopes, select as Select)
  return { partitions, steps: [...steps.values()] }
}

/** Postgres evaluates an uncorrelated subquery once, so all its readers see the same random values. */
function isRandom(scopes: Scopes, query: Query): boolean {
  if (!scopes.isPostgres || query.kind !== 'select') return false
  const items = [...query.outputs, query.where, ...(query.distinct ? query.order : [])]
  const hasRandomValue = items.some((item) => item && partsOf(item.expression).some(isVolatile))
  return hasRandomValue && !isCorrelated(scopes, query)
}

const useCount = ({ relations }: Scopes, query: Query): number =>
  [...relations.values()].filter(({ body }) => body === query).length

const needsOneEvaluation = (partitions: Partitions, node: SyntaxNode): node is Query =>
  isQuery(node) &&
  isRandom(partitions.scopes, node) &&
  (!isPartitioned(partitions, node) || useCount(partitions.scopes, node) > 1)

/** In a later step, each shard repeats the final query of a merged subquery. */
function requireFixedRows(scopes: Scopes, select: Select): void {
  const parts = resultParts(select)
  const isGrouped = select.groups[0] || parts.some((node) => isAggregate(scopes, node))
  if (isGrouped && parts.some(isVolatile))
    throw refusal('a random value in a subquery that aggregates', 'Use two queries')
}

const canRereadRows = (scopes: Scopes, select: Select): boolean =>
  hasPlainRows(scopes, select) &&
  !hasVolatile([select.where?.expression, ...(select.from?.items ?? [])])

const testsExistence = (node: SyntaxNode, query: Query): boolean =>
  node.kind === 'operation' &&
  node.operator === 'exists' &&
  node.operands.some((part) => part.kind === 'subquery' && part.query === query)

function prove(partitions: Partitions, query: Query) {
  if (query.kind !== 'select') return { obstacle: findInCorrelated(partitions, query, new Set()) }
  const outerJoin = findOuterJoin(partitions, query)
  const anchor = outerJoin
    ? partitions.scopes.relations.get(leftmost(outerJoin.right))
    : anchorOf(partitions, query)
  return { obstacle: findObstacle(partitions, query, anchor ? [anchor] : []), outerJoin }
}

/** The join of the first sharded table, if it is a left join from broadcast tables. */
function findOuterJoin(partitions: Partitions, select: Select): Join | undefined {
  let [join] = select.from?.items ?? []
  while (
    join?.kind === 'join' &&
    /inner|left/.test(join.type) &&
    isPartitioned(partitions, join.left)
  )
    join = join.left
  if (join?.kind !== 'join' || join.type !== 'left' || !join.on) return undefined
  const anchor = leftmost(join.right)
  if (anchor.kind !== 'table' || !partitions.has(anchor)) return undefined
  const { scopes } = partitions
  const items = [...joinedItems(join.left), anchor]
  const haveKeys = items.every((item) =>
    tableBehind(scopes, scopes.relations.get(item) as Relation),
  )
  return haveKeys ? join : undefined
}

export const leftmost = (item: FromItem): FromItem =>
  item.kind === 'join' && /inner|left/.test(item.type) ? leftmost(item.left) : item

/** The table whose primary key tells the rows of the relation apart, or an empty name. */
export function tableBehind(scopes: Scopes, relation: Relation): string {
  const { body } = relation
  if (body?.kind !== 'select' || !hasPlainRows(scopes, body)) return relation.table
  const [{ table } = relation, other] = relationsOf(scopes, body)
  const hasKey = scopes.catalog.primaryKeys
    .get(table)
    ?.every((name) => bindColumn(scopes, relation, name)?.source?.name === name)
  return hasKey && !other ? table : ''
}

/** Whether each row of the result is one row of its tables, which all have a primary key. */
function hasPlainRows(scopes: Scopes, select: Select): boolean {
  const { setReturning, primaryKeys } = scopes.catalog
  if (select.distinct || select.having || select.groups.length > 0) return false
  const reshapesRows = (node: SyntaxNode) =>
    node.kind === 'call' &&
    (node.window || isAggregate(scopes, node) || setReturning.has(node.name))
  if (resultParts(select).some(reshapesRows)) return false
  return relationsOf(scopes, select).every(({ table }) => primaryKeys.get(table)?.length)
}

const canPin = (partitions: Partitions, query: Query): boolean =>
  query.kind === 'select' &&
  partitions.isPaged(query) &&
  canRereadRows(partitions.scopes, query) &&
  useCount(partitions.scopes, query) === 1

/** A database keeps the order of a derived table for a query, or an aggregate such as `json_agg`, that has none of its own. */
function orderedSource(partitions: Partitions, select: Select): Query | undefined {
  const { scopes } = partitions
  const [relation, other] = relationsOf(scopes, select)
  const body = relation?.body
  if (!body || other || !isPartitioned(partitions, body)) return undefined
  const isOrdered =
    body.order.length > 0 || (body.kind === 'select' && orderedSource(partitions, body))
  if (!isOrdered) return undefined
  const aggregates = resultParts(select).filter((node) => isAggregate(scopes, node))
  if (aggregates.length === 0) return select.order.length === 0 ? body : undefined
  const ignoreOrder = aggregates.every(
    (node) => node.kind === 'call' && /^(count|sum|avg|min|max)$/.test(node.name),
  )
  return ignoreOrder ? undefined : body
}

/** Postgres reads `t.count` as `count(t)`, and evaluates constant rows in FROM once. */
function requirePlainCalls(scopes: Scopes, node: SyntaxNode): void {
  const { relation, name = '' } = scopes.bindings.get(node) ?? {}
  if (relation?.table && scopes.catalog.aggregates.has(name) && !bindColumn(scopes, relation, name))
    throw refusal(
      `${relation.alias}.${name}, which is not a column`,
      `Write ${name}(${relation.alias})`,
    )
  const isRows = node.kind === 'values' || (node.kind === 'derived' && node.source.kind === 'call')
  if (isRows && hasVolatile([node]) && !descendants(node).some((part) => scopes.bindings.has(part)))
    throw refusal('a random value in VALUES or in a function after FROM', 'Put it into a SELECT')
}

/** Refuses what carries values from one row to the next, wherever it is. */
function requireStateless(partitions: Partitions, node: SyntaxNode): void {
  const { scopes } = partitions
  if (node.kind === 'variable' && !node.name.startsWith('@@'))
    throw refusal(`the variable ${node.name}`, 'Use a parameter')
  if (node.kind === 'call' && node.name === 'rownum') throw refusal('rownum()')
  if (scopes.isPostgres) requirePlainCalls(scopes, node)
  if (!isQuery(node)) return
  const recursive = node.with?.isRecursive ? node.with.tables : []
  if (recursive.some(({ body }) => isPartitioned(partitions, body)))
    throw refusal(
      'WITH RECURSIVE over a sharded table',
      'Start from one shard key, and let each step follow a foreign key or repeat that key',
    )
  if (node.kind !== 'select') return
  for (const aggregate of resultParts(node).filter((part) => isAggregate(scopes, part))) {
    const columns = partsOf(aggregate).flatMap((inner) => scopes.bindings.get(inner) ?? [])
    if (columns.length > 0 && columns.every(({ relation }) => !isInside(relation.select, node)))
      throw refusal(
        'an aggregate of the outer query inside a subquery',
        'Move it out of the subquery',
      )
  }
}
