/**
 * Builds a SELECT from resolved clauses.
 */
import type { SelectQueryNode } from 'kysely'
import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import { dialects, type Row } from '../../database/dialects.ts'
import type { ResolvedClauses } from '../names.ts'
import { columnOf, identifier, raw } from '../tree.ts'

/** The query over the rows of all shards. */
export interface FinalQuery {
  readonly query: SelectQueryNode
  /** The rows of that query, if they are known without running it. */
  readonly rows?: readonly Row[] | undefined
  /** From the rows of that query to those of the user's. */
  finish(rows: readonly Row[]): readonly Row[]
}

export type OtherClauses = {
  readonly [Clause in keyof SelectQueryNode]?: SelectQueryNode[Clause] | undefined
}

export function select(
  { outputs, groups, having, order }: ResolvedClauses,
  rest: OtherClauses,
): SelectQueryNode {
  const items = groups.map((groupBy) => ({ kind: 'GroupByItemNode', groupBy }) as const)
  return {
    ...(rest as SelectQueryNode),
    kind: 'SelectQueryNode',
    selections: outputs.map(({ name, node }) => ({
      kind: 'SelectionNode',
      selection: { kind: 'AliasNode', node, alias: identifier(name) },
    })),
    ...(items.length > 0 && { groupBy: { kind: 'GroupByNode', items } }),
    ...(having && { having: { kind: 'HavingNode', having } }),
    ...(order.length > 0 && { orderBy: { kind: 'OrderByNode', items: order } }),
  }
}

/** Prints a list of plain columns once, rather than for each physical table. */
export function withPrintedColumns(
  query: SelectQueryNode,
  { outputs }: ResolvedClauses,
  dialect: SqlDialect,
): SelectQueryNode {
  const { quote } = dialects[dialect]
  const list = outputs.map(({ name, node }) => {
    const column = columnOf(node)
    return column?.table && `${quote(column.table)}.${quote(column.name)} as ${quote(name)}`
  })
  if (!list.every(Boolean)) return query
  return {
    ...query,
    selections: [{ kind: 'SelectionNode', selection: raw([list.join()]) as never }],
  }
}
