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
    const value =
      node.kind === 'parameter' ? values[node.index] : node.kind === 'literal' && node.value
    if (value === null) return otherwise
    return /^\d+$/.test(String(value))
      ? Math.min(Number(value), Number.MAX_SAFE_INTEGER)
      : Number.NaN
  }
  const start = countOf(offset, 0)
  const end = start + countOf(limit, Number.POSITIVE_INFINITY)
  // MySQL has no OFFSET without a LIMIT, so ORMs write one that no table reaches.
  return Number.isNaN(end) ? undefined : { start, end: end < 1e13 ? end : Number.POSITIVE_INFINITY }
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
    steps.delete(select)
    steps.set(select, { select, page, goal, outerJoin })
    if (goal === 'rows' || goal === 'matches') staged.add(select)
  }

  function plan(query: Query, goal: Step['goal']): void {
    const ordered = query.kind === 'select' && orderedSource(partitions, query)
    if (ordered) plan(ordered, 'rows')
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
      else plan(subquery, node === subquery && canPin(partitions, subquery) ? 'keys' : 'rows')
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
const isRandom = (scopes: Scopes, query: Query): boolean =>
  scopes.isPostgres &&
  query.kind === 'select' &&
  [...query.outputs, query.where, ...(query.distinct ? query.order : [])].some(
    (item) => item && partsOf(item.expression).some(isVolatile),
  ) &&
  !isCorrelated(scopes, query)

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
  return items.every((item) => tableBehind(scopes, scopes.relations.get(item) as Relation))
    ? join
    : undefined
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

const hasPlainRows = (scopes: Scopes, select: Select): boolean =>
  !select.distinct &&
  !select.having &&
  select.groups.length === 0 &&
  !resultParts(select).some(
    (node) =>
      node.kind === 'call' &&
      (node.window || isAggregate(scopes, node) || scopes.catalog.setReturning.has(node.name)),
  ) &&
  relationsOf(scopes, select).every(({ table }) => scopes.catalog.primaryKeys.get(table)?.length)

const canPin = (partitions: Partitions, query: Query): boolean =>
  query.kind === 'select' &&
  partitions.isPaged(query) &&
  canRereadRows(partitions.scopes, query) &&
  useCount(partitions.scopes, query) === 1

/** A database keeps the order of a derived table for a query, or an aggregate such as `json_agg`, that has none of its own. */
function orderedSource(partitions: Partitions, select: Select): Query | undefined {
  const { scopes } = partitions
  const [{ body } = {} as Partial<Relation>, other] = relationsOf(scopes, select)
  if (!body || other || !isPartitioned(partitions, body)) return undefined
  if (!body.order[0] && !(body.kind === 'select' && orderedSource(partitions, body)))
    return undefined
  const aggregates = resultParts(select).filter((node) => isAggregate(scopes, node))
  if (aggregates.length === 0) return select.order.length === 0 ? body : undefined
  return aggregates.every(
    (node) => node.kind === 'call' && /^(count|sum|avg|min|max)$/.test(node.name),
  )
    ? undefined
    : body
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
  if (
    node.with?.isRecursive &&
    node.with.tables.some(({ body }) => isPartitioned(partitions, body))
  )
    throw refusal(
      'WITH RECURSIVE over a sharded table',
      'Start from one shard key, and let each step follow a foreign key or repeat that key',
    )
  for (const part of node.kind === 'select' ? resultParts(node) : []) {
    const columns = isAggregate(scopes, part)
      ? partsOf(part).flatMap((inner) => scopes.bindings.get(inner) ?? [])
      : []
    if (columns.length > 0 && columns.every(({ relation }) => !isInside(relation.select, node)))
      throw refusal(
        'an aggregate of the outer query inside a subquery',
        'Move it out of the subquery',
      )
  }
}
