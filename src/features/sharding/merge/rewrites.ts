/**
 * Rewrites of a query into an equivalent one that can be merged. The new text is parsed and routed again.
 *
 * `countInSubquery` replaces a window that spans all shards:
 *
 *     SELECT id, count(*) OVER () FROM orders
 *       → SELECT id, (SELECT count(*) FROM orders) FROM orders
 *
 * `repeatOrder` states the order that one server would keep from a subquery, and that ORMs rely on, but that a merge would lose:
 *
 *     SELECT … FROM (SELECT * FROM orders ORDER BY at LIMIT 10) o JOIN lines l ON …
 *       → the same, with ORDER BY o.at
 */

import { dialects } from '../database/dialects.ts'
import { isAggregate } from '../routing/analysis/shape.ts'
import type { SqlRequest } from '../sql/pool/types.ts'
import type { Item, Query, Select, Span } from '../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../sql/syntax/walk.ts'
import { hasVolatile } from '../sql/volatile.ts'
import { isCorrelated } from './locality.ts'
import { impliedOrderRefusal, pageOf } from './plan.ts'
import { type Binding, isQuery, partsOf, relationsOf, resultParts, type Scopes } from './scopes.ts'
import { applyRewrites, type Context, expandShorthand, type Rewrite } from './shorthands.ts'

interface ImpliedOrder {
  /** A term has no column if the subquery does not select it. */
  readonly terms: readonly { readonly column: Binding | undefined; readonly direction: string }[]
  readonly isJoined: boolean
}

/** Applies one rewrite. Returns `undefined` if none is left. */
export function rewriteQuery(context: Context): SqlRequest | undefined {
  const rewrites = expandShorthand(context) ?? repeatOrder(context) ?? countInSubquery(context)
  return rewrites && applyRewrites(context, [rewrites].flat())
}

const isGrouped = (scopes: Scopes, select: Select): boolean =>
  select.groups.length > 0 || resultParts(select).some((node) => isAggregate(scopes, node))

/** The place of a column among the outputs of the query, or -1. */
const indexOfColumn = ({ results }: Scopes, query: Query, column: Binding | undefined): number =>
  (results.get(query) ?? []).findIndex(
    ({ binding }) =>
      column?.name && binding?.name === column.name && binding.relation === column.relation,
  )

/** The output that an item of ORDER BY stands for, or -1. */
function indexOfTerm({ scopes, statement }: Context, query: Query, term: Item): number {
  const { expression } = term
  const results = scopes.results.get(query) ?? []
  if (expression.kind === 'literal') return Number(expression.value) - 1
  if (expression.kind === 'column') {
    const [first, second] = expression.path
    const named = results.findIndex(({ name }) => !second && scopes.isSame(name, first?.name ?? ''))
    return named >= 0 ? named : indexOfColumn(scopes, query, scopes.bindings.get(expression))
  }
  const textOf = ({ start, end }: Span) => statement.text.slice(start, end)
  // Equal texts with placeholders may have different values.
  if (textOf(term).includes('?')) return -1
  return results.findIndex(({ item }) => item && textOf(item) === textOf(term))
}

/** The order that the rows of FROM have from their first ordered subquery. */
function impliedOrder(context: Context, select: Select): ImpliedOrder | undefined {
  const { scopes, values } = context
  const relations = relationsOf(scopes, select)
  for (const relation of relations) {
    const { body, columns, isOptional } = relation
    if (!body || (isOptional && !isGrouped(scopes, select)) || isCorrelated(scopes, body)) continue
    const page = pageOf(body, values)
    // One row has no order, nobody relies on a random one, and MySQL drops one without a limit.
    if ((page && page.end - page.start <= 1) || hasVolatile([body.order[0]?.expression])) continue
    if (body.order[0] && !body.limit && !scopes.isPostgres) continue
    // The subquery may have its order from a subquery of its own.
    const inner = passesOrderOn(scopes, body) ? impliedOrder(context, body as Select) : undefined
    const term = (at: number, direction: string) => ({
      column: columns?.[at] && { ...columns[at], relation },
      direction,
    })
    const terms =
      inner?.terms.map((one) => term(indexOfColumn(scopes, body, one.column), one.direction)) ??
      body.order.map((one) => term(indexOfTerm(context, body, one), one.direction))
    if (terms[0]) return { terms, isJoined: relations.length > 1 || !!inner?.isJoined }
  }
  return undefined
}

/** Whether the query returns its rows in the order in which FROM gives them. */
const passesOrderOn = (scopes: Scopes, query: Query): boolean =>
  query.kind === 'select' &&
  !query.order[0] &&
  !query.distinct &&
  !query.extras[0] &&
  !isGrouped(scopes, query)

/** An aggregate without an order of its own, whose result shows the order of its input. */
const listsRows = (node: SyntaxNode): boolean =>
  node.kind === 'call' &&
  /^((array|string|jsonb?)_|json_array|xml)agg$|^group_concat$/.test(node.name) &&
  !node.order[0] &&
  !node.isDistinct

/** The shards run a join, so the merge must be told the order of its subquery. */
function repeatOrder(context: Context): Rewrite | undefined {
  const { scopes, statement } = context
  const { quote } = dialects[scopes.isPostgres ? 'postgres' : 'mysql']
  if (![...scopes.relations.values()].some(({ body }) => body?.order[0])) return undefined
  for (const select of descendants(statement.tree)) {
    if (select.kind !== 'select' || !select.from || isCorrelated(scopes, select)) continue
    const isListed = resultParts(select).some(listsRows)
    // The order of an inner query matters only if a limit or offset chooses rows by it.
    const showsOrder = select === statement.tree || select.limit || select.offset
    if (!isListed && !(showsOrder && passesOrderOn(scopes, select))) continue
    const order = impliedOrder(context, select)
    if (!order?.isJoined) continue
    const terms = order.terms.map(({ column, direction }) => {
      if (isListed || !column?.name || !column.relation.alias) throw impliedOrderRefusal()
      return `${quote(column.relation.alias)}.${quote(column.name)} ${direction}`
    })
    const { end } = select.having ?? select.where ?? select.from
    return { start: end, end, parts: [` ORDER BY ${terms} `] }
  }
  return undefined
}

/** `count(*) OVER ()` becomes a subquery, provided that a second evaluation finds the same rows. */
function countInSubquery({ scopes, statement: { tree, text } }: Context): Rewrite | undefined {
  if (tree.kind !== 'select' || !tree.from || tree.having || !/\bover\b/i.test(text))
    return undefined
  // A limit in a subquery, or TABLESAMPLE, may choose other rows the second time.
  const choosesRows = (node: SyntaxNode) =>
    isQuery(node)
      ? node !== tree && (node.limit || node.offset) && !isCorrelated(scopes, node)
      : node.kind === 'table' && scopes.isPostgres && node.modifiers[0]
  if (isGrouped(scopes, tree) || hasVolatile([tree]) || descendants(tree).some(choosesRows))
    return undefined
  for (const output of tree.outputs) {
    const call = partsOf(output.expression)
      .filter((node) => node.kind === 'call')
      .find(({ start, end }) =>
        /^count\((\*|1)\)over\(\)$/i.test(text.slice(start, end).replace(/\s/g, '')),
      )
    if (call === undefined) continue
    const { start, end } = output
    // MySQL names an output by its text.
    const name = dialects.mysql.quote(text.slice(start, end).replaceAll('?', '_'))
    const filter = tree.where ? [' WHERE ', tree.where] : []
    const alias = scopes.isPostgres || output.alias ? '' : ` AS ${name} `
    const parts = [
      '(SELECT count(*) FROM ',
      tree.from,
      ...filter,
      ')',
      { start: call.end, end },
      alias,
    ]
    return { start: call.start, end, parts }
  }
  return undefined
}
