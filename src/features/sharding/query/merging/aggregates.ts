/**
 * Aggregates over groups that span shards. Each shard runs a partial query, and a final query merges their rows (see `split.ts`).
 * Below, `p` and `q` are columns of the partial query.
 *
 *     aggregate            partial query                 final query
 *     min(x), max(x)       min(x) AS p, or max           min(p), or max
 *     count(x), sum(x)     count(x) AS p, or sum         sum(p)
 *     avg(x)               sum(x) AS p, count(x) AS q    sum(p) / sum(q)
 *     count(DISTINCT key)  count(DISTINCT key) AS p      sum(p), if equal values are never in two partial results
 *     sum(DISTINCT x)      x AS p, added to GROUP BY     sum(DISTINCT p), and likewise for avg and for any other count
 *     string_agg(x, ',')   x AS p, without GROUP BY      string_agg(p, ',')
 *
 * The last form serves every other aggregate. The shards then send single rows, so all aggregates of the query must use that
 * form.
 *
 * `columns.name(node)` adds an expression to the partial query and returns its column. `columns.group(node)` also groups by it.
 */
import type { AggregateFunctionNode } from 'kysely'
import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import type { Row } from '../../database/dialects.ts'
import type { ResolvedQuery } from '../names.ts'
import {
  findBelow,
  is,
  isComparison,
  isRowValue,
  type Node,
  oneKey,
  raw,
  rewrite,
  unsupported,
} from '../tree.ts'
import { lostInLiterals } from './mysql-merge.ts'
import type { PartialColumns } from './partial-columns.ts'

export interface AggregatePlan {
  /** Whether the partial query must not aggregate. */
  readonly needsRows: boolean
  /** @param rows the partial rows, whose literals tell the types. */
  merge(node: AggregateFunctionNode, rows: readonly Row[]): Node
}

interface Context extends Pick<ResolvedQuery, 'typeOf'> {
  readonly dialect: SqlDialect
  readonly columns: PartialColumns
}

/** Whether a repeated value leaves the result unchanged, so that DISTINCT does not matter and the aggregate merges itself. */
const isIdempotent = ({ func }: AggregateFunctionNode): boolean =>
  /^(min|max|bool_and|bool_or|every)$/.test(func)

/** Whether it can be computed from partial groups, without the single rows. */
export const isDecomposable = (node: AggregateFunctionNode): boolean =>
  (isIdempotent(node) || /^(count|sum|avg)$/.test(node.func)) &&
  node.aggregated.length === 1 &&
  !(node.distinct && node.filter)

/** @param isLocal whether rows that have equal values for these expressions, other than null, are in one partial result. */
export function planAggregates(
  nodes: readonly AggregateFunctionNode[],
  isLocal: (nodes: readonly Node[]) => boolean,
  context: Context,
): AggregatePlan {
  const distinct = nodes.filter((node) => node.distinct && !isIdempotent(node))
  // Whether the partial counts of distinct values can be summed. This is decided for all DISTINCT aggregates together: any other
  // adds its argument to the partial GROUP BY, and one value would then be counted in several of the smaller groups.
  const addsUp = distinct.every((node) => node.func === 'count' && isLocal(node.aggregated))
  const needsRows = nodes.some(
    (node) => !isDecomposable(node) && !(addsUp && distinct.includes(node)),
  )
  function merge(node: AggregateFunctionNode, rows: readonly Row[]): Node {
    if (needsRows) return overRows(node, context)
    if (isIdempotent(node)) return raw`${node.func}(${context.columns.name(node)})`
    if (!node.distinct || addsUp) return overPartials(node, context, rows)
    return raw`${node.func}(distinct ${context.columns.group(node.aggregated[0] as Node)})`
  }
  return { needsRows, merge }
}

function overPartials(
  node: AggregateFunctionNode,
  { dialect, columns: { name } }: Context,
  rows: readonly Row[],
): Node {
  const argument = node.aggregated[0] as Node
  if (node.func === 'count') {
    const total = raw`coalesce(sum(${name(node)}), 0)`
    // In SQLite a CAST would give the count an affinity, which changes comparisons.
    if (dialect === 'sqlite') return total
    return raw`cast(${total} as ${dialect === 'mysql' ? 'signed' : 'bigint'})`
  }
  if (node.func === 'sum') {
    // Postgres widens the type with each sum: integers give a bigint, and bigints a numeric. So a sum of partial sums is cast
    // back if all of them are bigints. Each row is checked, because during a migration the shards can differ in the type.
    const column = name(node)
    // Without a row to tell the type, `min` gives a null that has it.
    if (dialect === 'postgres' && rows.length === 0) return raw`min(${column})`
    const isWidened =
      rows.length > 0 && rows.every((row) => String(row[column]).endsWith('::bigint'))
    return raw`sum(${column})${isWidened ? '::bigint' : ''}`
  }
  // The average must not use integer division. `total` of SQLite gives a float, and on Postgres the factor makes an integer a
  // numeric.
  const sum = {
    ...node,
    func: dialect === 'sqlite' ? 'total' : 'sum',
    aggregated: [dialect === 'postgres' ? raw`(${argument}) * 1::numeric` : argument],
  }
  const count = { ...node, func: 'count' }
  return raw`(sum(${name(sum)}) / nullif(sum(${name(count)}), 0))`
}

/** Keeps the aggregate in the final query, and replaces each column in it by one of the partial query. */
function overRows(node: AggregateFunctionNode, { dialect, columns, typeOf }: Context): Node {
  // On MySQL the partial rows travel as literals, in which some types behave differently, so these are refused. An ENUM or SET is
  // still allowed as an argument that is only printed, as by GROUP_CONCAT without DISTINCT.
  const isListed = (part: Node): boolean =>
    !node.distinct && /^(enum|set)\b/.test(typeOf(part) ?? '') && /concat|json/.test(node.func)
  const parts = [node.aggregated.filter((part) => !isListed(part)), node.orderBy]
  const lost =
    dialect === 'mysql' && findBelow(parts, (part) => lostInLiterals.test(typeOf(part) ?? ''))
  if (lost)
    throw unsupported(
      `${node.func}() over rows of several shards with the type ${typeOf(lost)}`,
      oneKey,
    )
  // SQLite compares by the affinity of a column, which a literal lacks, so the shards evaluate comparisons and CASE themselves.
  const needsAffinity = (part: Node): boolean =>
    dialect === 'sqlite' && (isComparison(part) || is(part, 'CaseNode'))
  return raw`${rewrite(node, (part) => (isRowValue(part) || needsAffinity(part) ? raw`${columns.name(part)}` : undefined))}`
}
