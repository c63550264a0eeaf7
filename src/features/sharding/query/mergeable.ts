/**
 * Which queries can be answered from the partial results of several shards.
 */
import { requireInteger } from '../../../core/options/arguments.ts'
import type { QueryCatalog } from './logical-catalog.ts'
import type { Page } from './merging/split.ts'
import { isDirection } from './raw-sql.ts'
import type { Route } from './route.ts'
import { findBelow, is, type Node, oneKey, unsupported } from './tree.ts'

/** @throws {InvalidArgumentError} */
export function requireMergeable({ query }: Route, catalog: QueryCatalog): Page {
  const { selections, groupBy, having, orderBy, limit, offset, frontModifiers } = query
  if (query.distinctOn || query.fetch || query.top)
    throw unsupported('DISTINCT ON, FETCH or TOP', oneKey)
  findBelow([selections, groupBy, having, orderBy, frontModifiers], (node, parent) => {
    if (is(node, 'RawNode') && !isDirection(node, parent))
      throw unsupported('raw SQL outside where() and on()', oneKey)
    if (!is(node, 'FunctionNode') && !is(node, 'AggregateFunctionNode')) return false
    const name = node.func.toLowerCase()
    if (!/^\w+$/.test(name) || catalog.userFunctions.has(name))
      throw unsupported(`${node.func}(), which may read other rows`, oneKey)
    if (is(node, 'FunctionNode')) return false
    if (node.over) throw unsupported('a window function', oneKey)
    if (catalog.aggregates.has(name)) return false
    throw unsupported(`${node.func}() as an aggregate`, 'fn() for other functions')
  })
  function countOf(subject: string, node: Node): number {
    const count = is(node, 'ValueNode') ? Number(node.value ?? Number.NaN) : Number.NaN
    requireInteger(`${subject} of a query over several shards`, count, 0, Number.MAX_SAFE_INTEGER)
    return count
  }
  const start = offset ? countOf('offset', offset.offset) : 0
  return { start, end: limit ? start + countOf('limit', limit.limit) : Number.POSITIVE_INFINITY }
}
