/**
 * Which queries can be answered from the partial results of several shards.
 */
import { requireInteger } from '../../../ports/arguments.ts'
import type { Route } from './route.ts'
import { findBelow, is, isAggregate, type Node, unsupported } from './tree.ts'

/** Any other function could be an aggregate, or return several rows. */
const scalars =
  /^(abs|ceil|coalesce|concat|date|date_format|date_trunc|floor|greatest|least|length|lower|nullif|replace|round|strftime|substr|trim|upper)$/i
const oneKey = 'that only in a query of one shard key'

/** Needs no database. @returns how many rows there are up to the end of the page. @throws {InvalidArgumentError} */
export function requireMergeable(
  { query, keys, anchor }: Route,
  rowsMax: number,
): number | undefined {
  const { selections, groupBy, having, orderBy, limit, offset } = query
  if (query.distinctOn || query.fetch || query.top)
    throw unsupported('DISTINCT ON, FETCH or TOP', oneKey)
  findBelow([selections, groupBy, having, orderBy], (node) => {
    if (is(node, 'FunctionNode') && !scalars.test(node.func))
      throw unsupported(`${node.func}()`, oneKey)
    if (!is(node, 'AggregateFunctionNode')) return false
    if (node.over) throw unsupported('a window function', oneKey)
    const isPlain = node.aggregated.length === 1 && !(node.distinct && node.filter)
    if (isPlain && /^(count|sum|avg|min|max)$/.test(node.func)) return false
    throw unsupported(`an aggregate ${node.func}() that cannot be merged`, oneKey)
  })
  if (limit === undefined) {
    if (keys !== undefined || (!groupBy && findBelow([selections], isAggregate))) return undefined
    throw unsupported(
      'no shard key and no limit, so it would read all shards in full',
      `limit(), or a condition on ${anchor?.keys.join(' and ')}`,
    )
  }
  function countOf(subject: string, node: Node): number {
    const count = is(node, 'ValueNode') ? Number(node.value ?? Number.NaN) : Number.NaN
    requireInteger(`${subject} of a query over several shards`, count, 0, rowsMax)
    return count
  }
  const end = countOf('limit', limit.limit) + (offset ? countOf('offset', offset.offset) : 0)
  requireInteger('offset plus limit of a query over several shards', end, 0, rowsMax)
  return end
}
