/**
 * Query splitting: one SELECT becomes a partial query for each shard, and a final query over their rows. A database runs
 * the final one too, so collations, nulls and decimals behave as they do there. In outline:
 *
 *     query    SELECT city, count(*) AS n FROM users GROUP BY city ORDER BY n LIMIT 10
 *     partial  SELECT city AS a, count(*) AS b FROM users GROUP BY 1
 *     final    SELECT a AS city, sum(b) AS n FROM (shape UNION ALL VALUES rows) GROUP BY a ORDER BY sum(b) LIMIT 10
 *
 * `rows` are the partial results as literals. `shape` is the partial query with LIMIT 0, which gives them their types.
 * This final query *regroups*. One that does not only sorts and pages, and the shards then do so too, up to the end
 * of the page. MySQL builds its final query differently: see `mysql-merge.ts`.
 */
import type { AggregateFunctionNode, SelectQueryNode } from 'kysely'
import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import { formatTuple, type QueryResult, type Row, type Statement } from '../../database/dialects.ts'
import type { ResolvedClauses, ResolvedQuery } from '../names.ts'
import { joinNodes, type Rewrite } from '../physical.ts'
import {
  contains,
  findBelow,
  fingerprint,
  is,
  isAggregate,
  isComparison,
  isRowValue,
  type Node,
  raw,
  rewrite,
  unsupported,
} from '../tree.ts'
import { planAggregates } from './aggregates.ts'
import { lostInLiterals, planMysqlMerge } from './mysql-merge.ts'
import { createPartialColumns, type PartialColumns } from './partial-columns.ts'
import { type FinalQuery, type OtherClauses, select, withPrintedColumns } from './select.ts'
import { withAffinity } from './sqlite-affinity.ts'

export interface Split {
  /** Gives at most `rowsMax` + 1 rows. */
  readonly partial: SelectQueryNode
  /** The form in which the shards give its columns. */
  readonly columns: Pick<Statement, 'literals' | 'merge'>
  /** Whether the result is a page of the shards' own results, in any order. */
  readonly isConcatenation: boolean
  /** Whether the final query groups and aggregates again. */
  readonly regroups: boolean
  /** Makes one query of the branches of a database, if that changes no type. */
  combine(branches: readonly SelectQueryNode[]): readonly SelectQueryNode[]
  /** @param physical names any physical tables, of which no row is read. */
  final(results: readonly QueryResult[], physical: Rewrite): FinalQuery
}

/** As for `slice`. Without a limit, the end is infinite. */
export interface Page {
  readonly start: number
  readonly end: number
}

export interface SplitOptions {
  readonly dialect: SqlDialect
  readonly page: Page
  readonly rowsMax: number
  readonly isJoined: boolean
  /** The final query becomes part of another, so it must give the values themselves. */
  readonly isSubquery?: boolean
  /** Whether all rows that have equal values for these expressions are in one partial result. */
  isLocal(nodes: readonly Node[], ignoresNulls: boolean): boolean
}

/** Rewrites expressions for a final query that groups the partial rows again. */
function overGroups(
  { groups, typeOf }: ResolvedQuery,
  columns: PartialColumns,
  dialect: SqlDialect,
  mergeAggregate: (node: AggregateFunctionNode) => Node,
): (node: Node) => Node {
  const groupNames = new Map(groups.map((node) => [fingerprint(node), columns.group(node)]))
  const isUngrouped = (node: Node): boolean =>
    isRowValue(node) && !groupNames.has(fingerprint(node))

  function merge(node: Node): Node | undefined {
    const name = groupNames.get(fingerprint(node))
    if (name !== undefined) return raw`${name}`
    if (is(node, 'AggregateFunctionNode')) return mergeAggregate(node)
    if (!isRowValue(node)) return undefined
    throw unsupported(
      'a column that is neither grouped nor aggregated',
      'it in GROUP BY, or the whole expression around it',
    )
  }

  /** A literal lacks SQLite's affinity and MySQL's ENUM, SET and YEAR. */
  function needsColumnTypes(node: Node): boolean {
    if (dialect === 'postgres') return false
    if (isComparison(node)) return true
    if (dialect === 'sqlite') return is(node, 'CaseNode')
    return 'isWritten' in node && contains(node, (part) => lostInLiterals.test(typeOf(part) ?? ''))
  }

  /** Leaves to the shards what only their own columns can compute. */
  function replace(node: Node): Node | undefined {
    const replacement = merge(node)
    if (replacement !== undefined || !needsColumnTypes(node)) return replacement
    if (contains(node, isAggregate)) {
      if (dialect !== 'sqlite') return undefined
      return withAffinity(node, typeOf, (part) => rewrite(part, replace))
    }
    // MySQL allows a selected expression only over groups that are columns.
    if (!contains(node, isRowValue) || (dialect === 'mysql' && contains(node, isUngrouped)))
      return undefined
    rewrite(node, merge) // refuses an ungrouped column
    return raw`min(${columns.name(node)})`
  }
  return (node) => rewrite(node, replace)
}

/** Finds the clauses of the final query, and with them the columns that the partial query must have. */
function planFinal(
  resolved: ResolvedQuery,
  columns: PartialColumns,
  { dialect, isLocal }: SplitOptions,
) {
  const { outputs, groups, having, order, typeOf } = resolved
  const found: AggregateFunctionNode[] = []
  findBelow([outputs, having, order], (node) => {
    if (is(node, 'AggregateFunctionNode')) found.push(node)
    return false
  })
  // Only MySQL takes a HAVING without groups and aggregates for a WHERE.
  const hasGroups = groups.length + found.length > 0 || (!!having && dialect !== 'mysql')
  // Groups that lie on one shard each are finished there.
  const regroups = hasGroups && !isLocal(groups, false)
  const aggregates = planAggregates(found, (nodes) => isLocal(nodes, true), {
    dialect,
    columns,
    typeOf,
  })
  const groupNames = [...new Set(groups.map(columns.group))]
  // Two calls of a function such as random() have two values.
  if (!hasGroups) {
    for (const { node } of outputs) if (!isRowValue(node)) columns.separate(node)
  }

  function finalClauses(rows: readonly Row[]): ResolvedClauses {
    const merge = regroups
      ? overGroups(resolved, columns, dialect, (node) => aggregates.merge(node, rows))
      : (node: Node) => raw`${columns.name(node)}`
    return {
      outputs: outputs.map((output) => ({ ...output, node: merge(output.node) })),
      groups: regroups ? groupNames.map((name) => raw`${name}`) : [],
      having: regroups && having ? merge(having) : undefined,
      order: order.map((item) => ({ ...item, orderBy: merge(item.orderBy) })),
    }
  }
  // Planning the clauses once without rows registers every column that they read.
  const final = finalClauses([])
  if (columns.nodes.length === 0) columns.name(raw`1`)
  return { final, finalClauses, regroups, needsRows: regroups && aggregates.needsRows }
}

/** MySQL's HAVING sees a computed output, but not the columns that it is computed from. */
function havingByAlias({ having, outputs }: ResolvedQuery, columns: PartialColumns) {
  function replace(node: Node): Node | undefined {
    if (isAggregate(node)) return node
    return outputs.some((output) => output.node === node) ? raw`${columns.name(node)}` : undefined
  }
  return having && rewrite(having, replace)
}

const limitOf = (count: number) => ({ kind: 'LimitNode', limit: raw`${String(count)}` }) as const

function pageClauses({ start, end }: Page): OtherClauses {
  // The limit also keeps the order of a subquery.
  const limit = limitOf(Math.min(end - start, 2 ** 31 - 1))
  return { limit, offset: { kind: 'OffsetNode', offset: raw`${String(start)}` } }
}

export function splitQuery(
  query: SelectQueryNode,
  resolved: ResolvedQuery,
  options: SplitOptions,
): Split {
  const { dialect, page, rowsMax } = options
  const { outputs, groups, having, order } = resolved
  const { frontModifiers, from, joins, where } = query
  const isDistinct = !!frontModifiers?.length
  const selected = isDistinct ? outputs.map(({ node }) => fingerprint(node)) : []
  const outputOf = order.map(({ orderBy }) => selected.indexOf(fingerprint(orderBy)))
  if (isDistinct && outputOf.includes(-1))
    throw unsupported('DISTINCT with an order by what is not selected', 'it in the select list')
  const columns = createPartialColumns()
  const { finalClauses, ...plan } = planFinal(resolved, columns, options)
  const { regroups, needsRows } = plan
  const mysql =
    dialect === 'mysql'
      ? planMysqlMerge({ ...plan, ...options, resolved, isDistinct }, columns)
      : undefined
  // Then a shard cannot tell which of its rows belong to the page, so it neither sorts nor cuts them.
  const needsAllRows = regroups || (groups.length > 0 && isDistinct)
  const partialHaving = () => (mysql ? havingByAlias(resolved, columns) : having)
  // By position, since Postgres does not see that two parameters are equal.
  const clauses: ResolvedClauses = {
    outputs: columns.nodes.map((node) => ({ name: columns.name(node), node })),
    groups: needsRows ? [] : [...columns.grouped].map((at) => raw`${String(at)}`),
    having: regroups ? undefined : partialHaving(),
    order: byPosition(needsAllRows ? [] : order, ({ orderBy }) => columns.position(orderBy)),
  }
  const source = {
    with: query.with,
    distinctOn: query.distinctOn,
    from,
    joins,
    where,
    frontModifiers: needsAllRows ? undefined : frontModifiers,
  }
  const limit = limitOf(Math.min(rowsMax + 1, needsAllRows ? Number.POSITIVE_INFINITY : page.end))
  const partial = withPrintedColumns(select(clauses, { ...source, limit }), clauses, dialect)
  // This empty first branch of the union gives the columns their names, types and collations.
  const shape = select(regroups && dialect === 'sqlite' ? withoutExtremes(clauses) : clauses, {
    ...source,
    limit: limitOf(0),
  })
  const isConcatenation = !regroups && !isDistinct && order.length === 0
  // MariaDB allows no WITH in a branch of a union.
  const canUnite = mysql?.canUnite && !partial.with && !order.some(({ collation }) => collation)
  return {
    partial,
    columns: mysql
      ? { merge: mysql.columns }
      : { literals: clauses.outputs.map(({ name }) => name) },
    isConcatenation,
    regroups,
    combine: (branches) =>
      canUnite && branches.length > 1 ? [unite(branches, partial)] : branches,
    final(results, physical) {
      const rows = results.flatMap((result) => result.rows)
      if (mysql) {
        const known = isConcatenation
          ? rowNumbers(rows, outputs).slice(page.start, page.end)
          : undefined
        return { ...mysql.final(results, physical(shape), pageClauses(page)), rows: known }
      }
      const values = valuesSql(rows)
      const froms = [raw`(select * from ${physical(shape)} as shape ${values}) as gathered`]
      const outer = regroups ? finalClauses(rows) : plan.final
      const ordered = isDistinct
        ? byPosition(outer.order, (_, at) => (outputOf[at] ?? 0) + 1)
        : outer.order
      const rest = {
        frontModifiers,
        ...pageClauses(page),
        from: { kind: 'FromNode', froms } as const,
      }
      return { query: select({ ...outer, order: ordered }, rest), finish: (found) => found }
    },
  }
}

function valuesSql(rows: readonly Row[]): string {
  // Postgres cannot read such a literal.
  const isRecord = (literal: unknown): boolean =>
    /::record(\[\])?$/.test(String(literal).slice(-10))
  if (Object.values(rows[0] ?? {}).some(isRecord))
    throw unsupported(
      'a row value to merge from several shards',
      'its columns, or to_jsonb() of it',
    )
  return rows.length > 0 ? `union all values ${rows.map(formatTuple)}` : ''
}

/** What MySQL's final query gives if it only concatenates. */
const rowNumbers = (rows: readonly Row[], outputs: ResolvedClauses['outputs']): Row[] =>
  rows.map((_, at) => Object.fromEntries(outputs.map(({ name }) => [name, at])))

function unite(
  branches: readonly SelectQueryNode[],
  { frontModifiers, orderBy, limit }: SelectQueryNode,
): SelectQueryNode {
  const selections = [{ kind: 'SelectionNode', selection: { kind: 'SelectAllNode' } }] as const
  const from = {
    kind: 'FromNode',
    froms: [raw`(${joinNodes(branches, ' union all ')}) as branches`],
  }
  return {
    kind: 'SelectQueryNode',
    frontModifiers,
    selections,
    from,
    orderBy,
    limit,
  } as SelectQueryNode
}

const byPosition = (
  order: ResolvedClauses['order'],
  positionOf: (item: ResolvedClauses['order'][number], at: number) => number,
): ResolvedClauses['order'] =>
  order.map((item, at) =>
    item.collation ? item : { ...item, orderBy: raw`${String(positionOf(item, at))}` },
  )

/** In SQLite the result of `min` and `max` has lost the collation of its argument, which the merge needs. */
function withoutExtremes(clauses: ResolvedClauses): ResolvedClauses {
  const outputs = clauses.outputs.map(({ name, node }) => {
    const isExtreme = is(node, 'AggregateFunctionNode') && ['min', 'max'].includes(node.func)
    return { name, node: isExtreme ? (node.aggregated[0] as Node) : node }
  })
  return { ...clauses, outputs }
}
