/**
 * MySQL scores `MATCH … AGAINST` by the statistics of one physical table, so the scores of different shards cannot be compared.
 */
import { unsupportedSql } from '../../../sql/refusal.ts'
import type { Expression, ParsedStatement, Query, Write } from '../../../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../../../sql/syntax/walk.ts'
import type { Analysis } from './analyze.ts'
import { isAggregate } from './shape.ts'

/** The parts of a condition of which it matters only whether they are zero. */
function testedParts(node: Expression): SyntaxNode[] {
  if (node.kind !== 'operation') return [node]
  const { operator, operands } = node
  if (/^(and|or|not)$/.test(operator)) return operands.flatMap(testedParts)
  const hasZero = operands.some((one) => one.kind === 'literal' && one.value === '0')
  return operator === 'comparison' && operands.length === 2 && hasZero ? [...operands] : []
}

export function requireNoRelevance(
  { schema, terms }: Analysis,
  { text, tree }: ParsedStatement<Query | Write>,
): void {
  if (schema.isPostgres || !/against/i.test(text)) return
  const nodes = descendants(tree)
  const selects = nodes.filter((node) => node.kind === 'select')
  for (const node of nodes) {
    if (node.kind !== 'call' || node.name !== 'match') continue
    if (
      node.arguments.some(({ expression }) => terms.get(expression)?.source?.kind === 'broadcast')
    )
      continue
    const call = text.slice(node.start, node.end)
    const select = selects.find(
      ({ where }) => where && testedParts(where.expression).includes(node),
    )
    // Otherwise the server sorts the rows by their scores.
    const hasOwnOrder =
      /boolean\s+mode\s*\)$/i.test(call) ||
      select?.order[0] ||
      select?.groups[0] ||
      select?.outputs.some(({ expression }) => isAggregate(schema, expression))
    if (select && hasOwnOrder && !/expansion\s*\)$/i.test(call)) continue
    throw unsupportedSql(
      'The query depends on the scores of MATCH, which each shard computes from its own rows',
      'Name one shard key, or use MATCH only as a condition in WHERE, without query expansion, and order by a column',
    )
  }
}
