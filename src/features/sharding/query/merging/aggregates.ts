/**
 * Aggregates over groups that span shards. Most are computed from partial aggregates. For the others the shards send the rows.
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

const isIdempotent = ({ func }: AggregateFunctionNode): boolean =>
  /^(min|max|bool_and|bool_or|every)$/.test(func)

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
  // Any other DISTINCT makes the partial groups smaller, and then one value is counted in several.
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
    // Postgres widens the type with each sum. During a migration the shards can differ in it.
    const column = name(node)
    // Without a row to tell the type, `min` gives a null that has it.
    if (dialect === 'postgres' && rows.length === 0) return raw`min(${column})`
    const isWidened =
      rows.length > 0 && rows.every((row) => String(row[column]).endsWith('::bigint'))
    return raw`sum(${column})${isWidened ? '::bigint' : ''}`
  }
  const sum = {
    ...node,
    func: dialect === 'sqlite' ? 'total' : 'sum',
    aggregated: [dialect === 'postgres' ? raw`(${argument}) * 1::numeric` : argument],
  }
  const count = { ...node, func: 'count' }
  return raw`(sum(${name(sum)}) / nullif(sum(${name(count)}), 0))`
}

function overRows(node: AggregateFunctionNode, { dialect, columns, typeOf }: Context): Node {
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
  const needsAffinity = (part: Node): boolean =>
    dialect === 'sqlite' && (isComparison(part) || is(part, 'CaseNode'))
  return raw`${rewrite(node, (part) => (isRowValue(part) || needsAffinity(part) ? raw`${columns.name(part)}` : undefined))}`
}
