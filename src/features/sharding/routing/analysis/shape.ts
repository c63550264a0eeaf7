/**
 * How a SELECT combines its input rows.
 */
import type { Call, Expression, Select } from '../../sql/syntax/tree.ts'
import { childrenOf, descendants, type SyntaxNode } from '../../sql/syntax/walk.ts'
import type { Schema } from '../schema.ts'

/** The expressions that are evaluated after grouping. */
export const projectionOf = (select: Select): Expression[] =>
  [
    ...select.outputs,
    ...select.order,
    ...(select.having ? [select.having] : []),
    ...(typeof select.distinct === 'boolean' ? [] : select.distinct),
  ].map(({ expression }) => expression)

export function ownCalls(node: SyntaxNode): Call[] {
  if (node.kind === 'subquery') return []
  return [...(node.kind === 'call' ? [node] : []), ...childrenOf(node).flatMap(ownCalls)]
}

export const isAggregate = ({ catalog }: Pick<Schema, 'catalog'>, node: SyntaxNode): boolean =>
  node.kind === 'call' &&
  node.window === undefined &&
  (catalog.aggregates.has(node.name) || /^json_(array|object)agg$/.test(node.name))

export function shapeOf(
  schema: Schema,
  select: Select,
): Record<'isGrouped' | 'isBarrier' | 'needsInput', boolean> {
  const projection = projectionOf(select)
  const calls = projection.flatMap(ownCalls)
  const isGrouped =
    select.groups.length > 0 || !!select.having || calls.some((call) => isAggregate(schema, call))
  const hasExtras = select.extras.length > 0
  return {
    isGrouped,
    /** Whether a row of the result depends on rows outside its group. */
    isBarrier:
      hasExtras ||
      !!(select.limit ?? select.offset) ||
      typeof select.distinct !== 'boolean' ||
      calls.some(({ window }) => window !== undefined),
    /** Whether an empty input gives an empty result. An aggregate in a subquery can belong to this query. */
    needsInput:
      !isGrouped &&
      !hasExtras &&
      !projection.flatMap(descendants).some((node) => isAggregate(schema, node)),
  }
}

/** Replaces a position or the name of an output by its expression. */
export function outputMeant({ fold }: Schema, select: Select, node: Expression): Expression {
  const { outputs } = select
  if (node.kind === 'literal' && node.type === 'number') {
    const before = outputs.slice(0, Number(node.value))
    if (before.some(({ expression }) => expression.kind === 'star')) return node
    return outputs[Number(node.value) - 1]?.expression ?? node
  }
  const name = node.kind === 'column' && node.path.length === 1 && fold(node.path[0]?.name ?? '')
  return outputs.find(({ alias }) => alias && fold(alias.name) === name)?.expression ?? node
}
