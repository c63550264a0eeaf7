/**
 * Builds a SELECT from resolved clauses.
 */
import type { SelectQueryNode } from 'kysely'
import type { Row } from '../../dialects.ts'
import type { ResolvedClauses } from '../names.ts'
import { identifier } from '../tree.ts'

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
