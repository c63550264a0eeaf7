/**
 * MySQL scores `MATCH … AGAINST` by the statistics of one physical table, so the scores of different shards cannot be compared.
 */
import { unsupportedSql } from '../../sql/refusal.ts'
import type {
  Call,
  Expression,
  ParsedStatement,
  Query,
  Select,
  TableReference,
  UpdateOrDelete,
  Write,
} from '../../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../../sql/syntax/walk.ts'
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

type Analyzed = Analysis & { readonly statement: ParsedStatement<Query | Write> }

/** The calls of MATCH, except those on broadcast tables. */
export function matchesOf({
  schema,
  terms,
  statement,
}: Analyzed): { call: Call; table: TableReference | undefined }[] {
  if (schema.isPostgres || !/against/i.test(statement.text)) return []
  return descendants(statement.tree).flatMap((call) => {
    if (call.kind !== 'call' || call.name !== 'match') return []
    const source = call.arguments[0] && terms.get(call.arguments[0].expression)?.source
    return source?.kind === 'broadcast' ? [] : { call, table: source?.reference }
  })
}

export function requireNoRelevance({ schema, statement }: Analyzed, call: Call): void {
  const text = statement.text.slice(call.start, call.end)
  const owner = descendants(statement.tree).find(
    (node): node is Select | UpdateOrDelete =>
      'where' in node && !!node.where && testedParts(node.where.expression).includes(call),
  )
  // Otherwise the server sorts the rows by their scores.
  const hasOwnOrder =
    /boolean\s+mode\s*\)$/i.test(text) ||
    owner?.order[0] ||
    (owner?.kind === 'select'
      ? owner.groups[0] || owner.outputs.some(({ expression }) => isAggregate(schema, expression))
      : !owner?.limit)
  if (owner && hasOwnOrder && !/expansion\s*\)$/i.test(text)) return
  throw unsupportedSql(
    'The statement depends on the scores of MATCH, which each physical table computes from its own rows',
    'Name one shard key and any table key, or use MATCH only as a condition in WHERE, without query expansion, and order by a column',
  )
}
