/**
 * The final query of a merge on MariaDB and MySQL. Each shard has returned *partial* rows. They are sent back to one server as a
 * union of literals, which then groups, sorts and pages them by its own rules.
 *
 * A union there changes types: TINYINT(1), YEAR, BIT, JSON and geometries would come back as something else. So wherever a result is
 * a value of some partial row, the final query gives the number of that row, and the value is taken as the user's client parsed it
 * from the shard. For `SELECT kind, max(at), count(*) … GROUP BY kind`, the final query selects:
 *
 * | output | as | afterwards |
 * | --- | --- | --- |
 * | `kind` | the number of any row of the group | replaced by that row's value |
 * | `max(at)` | the number of the row with the highest value | the same |
 * | `count(*)` | the sum of the partial counts | kept |
 */
import type { SelectQueryNode } from 'kysely'
import { formatTuple, type QueryResult, type Row } from '../../database/dialects.ts'
import { type MergeColumns, rankColumn } from '../../database/mariadb-literals.ts'
import type { ResolvedClauses, ResolvedQuery } from '../names.ts'
import {
  contains,
  findBelow,
  fingerprint,
  is,
  isAggregate,
  type Node,
  raw,
  rewrite,
} from '../tree.ts'
import type { PartialColumns } from './partial-columns.ts'
import { type FinalQuery, type OtherClauses, select } from './select.ts'

export interface MergePlan {
  readonly resolved: ResolvedQuery
  /** The clauses of the final query, over the names of the partial columns. */
  readonly final: ResolvedClauses
  /** The final query groups or aggregates the partial rows. */
  readonly regroups: boolean
  readonly isDistinct: boolean
  readonly isJoined: boolean
  /** The shards send single rows, because an aggregate cannot be computed from partial results. */
  readonly needsRows: boolean
  readonly isSubquery?: boolean
}

export interface MysqlMerge {
  readonly columns: MergeColumns
  /** Whether a union of partial queries keeps what the merge needs of their types. */
  readonly canUnite: boolean
  final(results: readonly QueryResult[], shape: SelectQueryNode, page: OtherClauses): FinalQuery
}

/** Where an output is found: in which partial column, and an expression for the number of the row. */
interface Source {
  readonly column: string
  readonly row: Node
}

const rowNumber = 'holdfast_row'
/** Their literal does not show the number that the server computes and sorts with, so the shards also send that. */
const inexactTypes = /^(float|enum|set)\b/
/** Adding 0 to one of these is an error. */
const notNumbers = /^(uuid|inet|geom|point|linestring|polygon|multi|vector)/
/** Types that behave differently as literals. JSON is a LONGTEXT in MariaDB. */
export const lostInLiterals: RegExp =
  /^(enum|set|bit|year|longtext|uuid|inet|geom|point|linestring|polygon|multi|vector)|zerofill/
const lostInUnions = /^(bit|year|longtext|geom|point|linestring|polygon|multi|vector)|zerofill/

/** @returns `undefined` if the final query computes the output, or the value has to come through the union. */
function findSource(node: Node, plan: MergePlan, columns: PartialColumns): Source | undefined {
  const { regroups, resolved, isDistinct } = plan
  if (plan.isSubquery) return undefined
  if (!regroups) {
    // A server runs DISTINCT over one table as a GROUP BY, and then sends a BIT as a number.
    const isNumber =
      isDistinct &&
      !plan.isJoined &&
      resolved.groups.length === 0 &&
      /^bit\b/.test(resolved.typeOf(node) ?? '')
    return { column: columns.name(node) + (isNumber ? ' + 0' : ''), row: raw`${rowNumber}` }
  }
  const isExtreme =
    is(node, 'AggregateFunctionNode') && !node.distinct && /^(min|max)$/.test(node.func)
  if (isExtreme && !plan.needsRows) {
    // A union keeps MySQL's JSON, which `group_concat` would sort as text.
    if (contains(node, (part) => resolved.typeOf(part) === 'json')) return undefined
    const column = columns.name(node)
    const order = `${column} is null, ${column} ${node.func === 'min' ? 'asc' : 'desc'}`
    const first = `substring_index(group_concat(${rowNumber} order by ${order}), ',', 1)`
    return { column, row: raw`cast(${first} as signed)` }
  }
  if (resolved.groups.length === 0 || contains(node, isAggregate)) return undefined
  return { column: columns.name(node), row: raw`min(${rowNumber})` }
}

/** The partial columns that these clauses name. */
function namesIn(clauses: readonly unknown[]): Set<string> {
  let text = ''
  findBelow(clauses, (node) => {
    if (is(node, 'RawNode')) text += ` ${node.sqlFragments}`
    return false
  })
  return new Set(text.match(/holdfast_\d+/g))
}

/** May add partial columns. */
export function planMysqlMerge(plan: MergePlan, columns: PartialColumns): MysqlMerge {
  const { resolved, final, isDistinct } = plan
  const sources = resolved.outputs.map(({ node }) => findSource(node, plan, columns))
  const outputs = final.outputs.map(({ name, node }, at) => ({
    name,
    node: sources[at]?.row ?? node,
  }))
  // Only what the final query reads is sent back to the server.
  const read = namesIn([
    final.groups,
    final.having,
    final.order,
    isDistinct ? final.outputs : outputs,
  ])
  const literals = columns.nodes.filter((node) => read.has(columns.name(node)))
  const mentions = (node: Node, types: RegExp): boolean =>
    contains(node, (part) => types.test(resolved.typeOf(part) ?? ''))
  const inexact = literals.filter(
    (node) => mentions(node, inexactTypes) && !mentions(node, notNumbers),
  )
  const picked = resolved.outputs.flatMap(({ name, label = name, node }, at) => {
    const source = sources[at]
    if (source === undefined) return []
    return { name, label, at, isBoolean: resolved.typeOf(node) === 'tinyint(1)', ...source }
  })
  // Of two outputs with one name, the last one counts.
  const parsed = picked.filter(
    ({ name, at }) => outputs.findLastIndex((output) => output.name === name) === at,
  )
  const names = literals.map(columns.name)
  return {
    columns: { literals: names, inexact: inexact.map(columns.name), parsed },
    canUnite:
      !columns.nodes.some((node) => mentions(node, lostInUnions)) &&
      !literals.some((node) => mentions(node, /^(enum|set)\b/)),
    final(results, shape, page) {
      const from = gatherRows(results, shape, names)
      const order = rankedOrder(plan, results[0]?.merge?.ranked ?? [])
      const clauses = { ...final, outputs, order, having: aggregatedHaving(final) }
      const values = results.flatMap(({ merge }) => merge?.parsed ?? [])
      function withValues(row: Row): Row {
        const entries = parsed.map(({ name }, at) => [
          name,
          row[name] === null ? null : values[Number(String(row[name]))]?.[at],
        ])
        return { ...row, ...Object.fromEntries(entries) }
      }
      return {
        query: isDistinct
          ? distinctRows(clauses, final.outputs, sources, { ...page, from })
          : select(clauses, { ...page, from }),
        finish: (rows) => rows.map(withValues),
      }
    },
  }
}

/** The partial rows as a derived table. `shape` has no rows, and only gives the union its names, types and collations. */
function gatherRows(
  results: readonly QueryResult[],
  shape: SelectQueryNode,
  names: readonly string[],
): SelectQueryNode['from'] {
  const { ranked = [], integers = {} } = results[0]?.merge ?? {}
  const columns = [
    `0 as ${rowNumber}`,
    ...names.map((name) =>
      integers[name] ? `cast(${name} as ${integers[name]}) as ${name}` : name,
    ),
    ...ranked.map((name) => `0 as ${rankColumn(name)}`),
  ]
  // MySQL needs the keyword, and MariaDB, which rejects it, skips the comment.
  const tuples = results
    .flatMap(({ rows }) => rows)
    .map((row, at) => `/*!80000 row */${formatTuple({ [rowNumber]: at, ...row })}`)
  const values = tuples.length > 0 ? `union all values ${tuples}` : ''
  const union = raw`(select ${columns.join()} from ${shape} as shape ${values}) as gathered`
  return { kind: 'FromNode', froms: [union] }
}

/** MySQL does not always find a grouped column in HAVING that is not selected. */
function aggregatedHaving({ groups, having }: ResolvedClauses): Node | undefined {
  const grouped = new Set(groups.map(fingerprint))
  const replace = (node: Node): Node | undefined => {
    if (!is(node, 'RawNode')) return undefined
    if (grouped.has(fingerprint(node))) return raw`min(${node})`
    // All raw SQL of our own here is an aggregate.
    return 'isWritten' in node ? undefined : node
  }
  return having && rewrite(having, replace)
}

/** An ENUM or a SET sorts by its position in the definition. */
function rankedOrder(
  { final, regroups }: MergePlan,
  ranked: readonly string[],
): ResolvedClauses['order'] {
  return final.order.map((item) => {
    const column = ranked.find((name) => fingerprint(raw`${name}`) === fingerprint(item.orderBy))
    if (column === undefined || item.collation) return item
    const rank = rankColumn(column)
    return { ...item, orderBy: regroups ? raw`min(${rank})` : raw`${rank}` }
  })
}

/** Row numbers differ where values are equal, so this groups by the values. */
function distinctRows(
  clauses: ResolvedClauses,
  values: ResolvedClauses['outputs'],
  sources: readonly (Source | undefined)[],
  { from, ...page }: OtherClauses,
): SelectQueryNode {
  const { outputs, order } = clauses
  const inner = [
    ...values.map(({ node }, at) => ({ name: `holdfast_value_${at}`, node })),
    ...sources.flatMap((source, at) =>
      source ? [{ name: `${rowNumber}_${at}`, node: source.row }] : [],
    ),
    ...order.map(({ orderBy }, at) => ({ name: `holdfast_order_${at}`, node: orderBy })),
  ]
  const rows = select({ ...clauses, outputs: inner, order: [] }, { from })
  const grouped = inner.filter(({ name }) => !name.startsWith(rowNumber))
  const outer = {
    outputs: outputs.map(({ name }, at) => ({
      name,
      node: raw`${sources[at] ? `min(${rowNumber}_${at})` : `holdfast_value_${at}`}`,
    })),
    groups: grouped.map(({ name }) => raw`${name}`),
    having: undefined,
    order: order.map((item, at) => ({ ...item, orderBy: raw`holdfast_order_${String(at)}` })),
  }
  return select(outer, { ...page, from: { kind: 'FromNode', froms: [raw`${rows} as merged`] } })
}
