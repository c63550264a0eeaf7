/**
 * Proves that each row of a SELECT, before it is grouped or paged, comes from one partition. The first partitioned relation
 * anchors the row. Every other one, and every subquery, must be tied by equalities to a relation that is already local.
 *
 *     orders o JOIN items i ON i.order_id = o.id    local, by the foreign key
 *     orders a JOIN orders b ON a.cents = b.cents   `b` is an obstacle
 */

import { isAggregate } from '../routing/analysis/shape.ts'
import type { Call, Expression, FromItem, Item, Join, Query, Select } from '../sql/syntax/tree.ts'
import { childrenOf, descendants, joinedItems, type SyntaxNode } from '../sql/syntax/walk.ts'
import {
  areColocated,
  type Equality,
  isPartitioned,
  locates,
  type Partitions,
} from './partitions.ts'
import {
  bindColumn,
  expressionsOf,
  isInside,
  type Relation,
  relationsOf,
  resultParts,
  type Scopes,
} from './scopes.ts'

/** What keeps the rows from being local. */
export interface Obstacle {
  readonly node: SyntaxNode
  /** The subquery that removes it if it is merged beforehand. */
  readonly subquery?: Query | undefined
}

/** Relations with inner joins between them, and the blocks on the optional side of their outer joins. */
interface Block {
  readonly members: Relation[]
  readonly equalities: Equality[]
  readonly optional: Block[]
}

export const isCorrelated = ({ bindings }: Scopes, query: Query): boolean =>
  descendants(query).some((node) => !isInside(bindings.get(node)?.relation.select ?? query, query))

export const windowsOf = (select: Select): Call[] =>
  resultParts(select)
    .filter((node) => node.kind === 'call')
    .filter(({ window }) => window)

/** Whether the query gives the same rows if each partition runs it alone, provided that its rows are local. Ignores paging. */
export function keepsRowsApart(
  partitions: Partitions,
  select: Select,
  ignoresNulls = false,
): boolean {
  const { scopes } = partitions
  const { groups, distinct, extras, having } = select
  const parts = resultParts(select)
  const spansPartitions = ({ partition = [] }: Call): boolean => {
    const columns = partition.map((node) => scopes.bindings.get(node))
    return !locates(partitions, columns, false)
  }
  if (extras.length > 0 || windowsOf(select).some(spansPartitions)) return false
  const results = scopes.results.get(select) ?? []
  const columnsOf = (items: readonly Item[]) =>
    items.map(({ expression }) => scopes.bindings.get(expression))
  const isGrouped = groups.length > 0 || having || parts.some((node) => isAggregate(scopes, node))
  if (isGrouped && !locates(partitions, columnsOf(groups), ignoresNulls && groups.length === 1))
    return false
  if (distinct === false) return true
  if (distinct === true) {
    const outputs = results.map(({ binding }) => binding)
    return locates(partitions, outputs, false)
  }
  // In DISTINCT ON, an alias hides a column.
  const unhidden = columnsOf(distinct).filter((column) =>
    results.every(
      ({ name, binding }) =>
        name !== column?.name || (binding?.name === name && binding.relation === column.relation),
    ),
  )
  return locates(partitions, unhidden, false)
}

const operandsOf = (node: Expression, operator: string): readonly Expression[] =>
  node.kind === 'operation' && node.operator === operator
    ? node.operands.flatMap((part) => operandsOf(part, operator))
    : [node]

function equalitiesOf({ bindings }: Scopes, condition: Item | undefined): Equality[] {
  return (condition ? operandsOf(condition.expression, 'and') : []).flatMap((node) => {
    if (node.kind !== 'operation' || node.operator !== '=') return []
    const [left = [], right = []] = node.operands.map((side) =>
      operandsOf(side, 'row').map((part) => bindings.get(part)),
    )
    return left.map((binding, at): Equality => [binding, right[at]])
  })
}

function usingEqualities(scopes: Scopes, { using, left, right }: Join): Equality[] {
  function find(side: FromItem, name: string) {
    const found = joinedItems(side).flatMap(
      (item) => bindColumn(scopes, scopes.relations.get(item) as Relation, name) ?? [],
    )
    return found.length === 1 ? found[0] : found.find(({ relation }) => !relation.isOptional)
  }
  if (typeof using !== 'object') return []
  return using.map(({ name }) => [find(left, name), find(right, name)])
}

function blockOf(scopes: Scopes, items: readonly FromItem[], equalities: Equality[]): Block {
  const block: Block = { members: [], equalities, optional: [] }
  function add(item: FromItem): void {
    if (item.kind !== 'join') {
      block.members.push(scopes.relations.get(item) as Relation)
      return
    }
    const conditions = [...equalitiesOf(scopes, item.on), ...usingEqualities(scopes, item)]
    // A full join keeps the unmatched rows of both sides, so its condition proves nothing.
    const own = item.type === 'full' ? [] : conditions
    if (item.type === 'inner') equalities.push(...own)
    for (const side of ['left', 'right'] as const) {
      if (item.type === 'inner' || item.type === side) add(item[side])
      else block.optional.push(blockOf(scopes, [item[side]], own))
    }
  }
  items.forEach(add)
  return block
}

/** Adds the relations of the block that it can prove local. */
function tie(partitions: Partitions, block: Block, local: Set<Relation>): void {
  const equalities = block.equalities.flatMap(([one, other]): Equality[] => [
    [one, other],
    [other, one],
  ])
  function isTied(relation: Relation): boolean {
    const { body } = relation
    if (body && isCorrelated(partitions.scopes, body))
      return !findInCorrelated(partitions, body, local)
    const own = equalities.filter(
      ([one, other]) => one?.relation === relation && other && local.has(other.relation),
    )
    return areColocated(partitions, own, true)
  }
  // Each relation that becomes local can tie further ones.
  let sizeBefore: number
  do {
    sizeBefore = local.size
    for (const relation of block.members)
      if (!local.has(relation) && isPartitioned(partitions, relation.item) && isTied(relation))
        local.add(relation)
    for (const inner of block.optional) tie(partitions, inner, local)
  } while (local.size > sizeBefore)
}

export function anchorOf(partitions: Partitions, select: Select): Relation | undefined {
  const candidates = relationsOf(partitions.scopes, select).filter(
    ({ item, body, isOptional }) =>
      !isOptional &&
      isPartitioned(partitions, item) &&
      (body ? !isCorrelated(partitions.scopes, body) : item.kind === 'table'),
  )
  return candidates.find(({ body }) => !body) ?? candidates[0]
}

function firstOf<Item>(
  items: readonly Item[],
  find: (item: Item) => Obstacle | undefined,
): Obstacle | undefined {
  for (const item of items) {
    const obstacle = find(item)
    if (obstacle) return obstacle
  }
  return undefined
}

/** The expressions within FROM: the conditions of joins, and calls of functions. */
function conditionsOf(item: FromItem): SyntaxNode[] {
  if (item.kind === 'derived') return item.source.kind === 'subquery' ? [] : [item.source]
  if (item.kind !== 'join') return []
  const own = item.on ? [item.on.expression] : []
  return [...conditionsOf(item.left), ...conditionsOf(item.right), ...own]
}

/** @param given the anchor, or the local relations of enclosing queries. */
export function findObstacle(
  partitions: Partitions,
  select: Select,
  given: Iterable<Relation>,
): Obstacle | undefined {
  const { scopes } = partitions
  const anchors = new Set(given)
  const local = new Set(anchors)
  const from = select.from?.items ?? []
  tie(partitions, blockOf(scopes, from, equalitiesOf(scopes, select.where)), local)

  function inRelation(relation: Relation): Obstacle | undefined {
    const { item, body } = relation
    if (!isPartitioned(partitions, item)) return undefined
    const isLocal = local.has(relation)
    if (!body) return isLocal || item.kind === 'derived' ? undefined : { node: item }
    if (isCorrelated(scopes, body))
      return isLocal ? undefined : findInCorrelated(partitions, body, local)
    if (!isLocal) return { node: item, subquery: body }
    return findInDerived(partitions, body, !anchors.has(relation))
  }
  const obstacles = relationsOf(scopes, select).flatMap((relation) => inRelation(relation) ?? [])
  return (
    obstacles.find(({ subquery }) => subquery) ??
    obstacles[0] ??
    firstOf([...from.flatMap(conditionsOf), ...expressionsOf(select)], (node) =>
      findInExpression(partitions, node, local, node === select.where?.expression),
    )
  )
}

/** For a subquery whose result must be the concatenation of its results in all partitions. */
function findInDerived(
  partitions: Partitions,
  query: Query,
  ignoresNulls: boolean,
): Obstacle | undefined {
  const whole = { node: query, subquery: query }
  if (query.kind !== 'select' || partitions.isPaged(query)) return whole
  const anchor = anchorOf(partitions, query)
  if (!anchor || !keepsRowsApart(partitions, query, ignoresNulls)) return whole
  const inner = findObstacle(partitions, query, [anchor])
  return inner && (inner.subquery ? inner : whole)
}

/** For a subquery that must read only the partition of the enclosing row. It may then have any shape. */
export function findInCorrelated(
  partitions: Partitions,
  query: Query,
  local: ReadonlySet<Relation>,
): Obstacle | undefined {
  if (query.kind === 'select') return findObstacle(partitions, query, local)
  const sides = query.kind === 'set operation' ? [query.left, query.right] : []
  return (
    firstOf(sides, (side) => findInSubquery(partitions, side, local)) ??
    firstOf(expressionsOf(query), (node) => findInExpression(partitions, node, local, false))
  )
}

function findInSubquery(
  partitions: Partitions,
  query: Query,
  local: ReadonlySet<Relation>,
): Obstacle | undefined {
  if (!isPartitioned(partitions, query)) return undefined
  if (isCorrelated(partitions.scopes, query)) return findInCorrelated(partitions, query, local)
  return { node: query, subquery: query }
}

/** The broadcast table to which alone a subquery is correlated, if any shard can find rows of that subquery by itself. */
export function testedBroadcast(partitions: Partitions, query: Query): Relation | undefined {
  const relations = descendants(query).flatMap(
    (node) => partitions.scopes.bindings.get(node)?.relation ?? [],
  )
  const [outer, other] = new Set(relations.filter(({ select }) => !isInside(select, query)))
  if (!outer?.table || other || outer.isOptional || isPartitioned(partitions, outer.item))
    return undefined
  if (!isPartitioned(partitions, query) || findInDerived(partitions, query, false)) return undefined
  return outer
}

/** @param isFilter whether null counts as false here. */
function findInExpression(
  partitions: Partitions,
  node: SyntaxNode,
  local: ReadonlySet<Relation>,
  isFilter: boolean,
): Obstacle | undefined {
  const { scopes } = partitions
  if (node.kind === 'subquery') return findInSubquery(partitions, node.query, local)
  const operator = node.kind === 'operation' ? node.operator : ''
  const children = childrenOf(node)
  const [tested, list] = children as readonly Expression[]
  const isExists = operator === 'exists' && tested?.kind === 'subquery'
  if (isExists && testedBroadcast(partitions, tested.query)) return { node, subquery: tested.query }
  if (operator === 'in' && tested && list?.kind === 'subquery' && children.length === 2) {
    const { query } = list
    const columns = operandsOf(tested, 'row').map((part) => scopes.bindings.get(part))
    const pairs = columns.map(
      (column, at): Equality => [column, scopes.results.get(query)?.[at]?.binding],
    )
    const isTied =
      columns.every((column) => column && local.has(column.relation)) &&
      areColocated(partitions, pairs, isFilter)
    if (isTied && isPartitioned(partitions, query) && !isCorrelated(scopes, query))
      return findInDerived(partitions, query, false)
  }
  return firstOf(children, (child) =>
    findInExpression(partitions, child, local, isFilter && /^(and|or)$/.test(operator)),
  )
}
