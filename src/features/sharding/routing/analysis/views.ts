/**
 * Replaces a view by its definition, so that the one resolver and the one proof apply to its tables.
 *
 *     SELECT * FROM live_pages WHERE user_id = 7
 *       → SELECT * FROM (SELECT id, user_id FROM pages WHERE NOT deleted) AS live_pages WHERE user_id = 7
 */

import { render } from '../../sql/syntax/render.ts'
import type {
  Edit,
  Identifier,
  ParsedStatement,
  Query,
  TableReference,
} from '../../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../../sql/syntax/walk.ts'
import type { Plan } from '../plan.ts'

export interface ViewDefinition {
  readonly query: ParsedStatement<Query>
  /** On MySQL, the database that the definition names, and the view's columns, which can have other names than its outputs. */
  readonly database?: string
  readonly columns?: readonly string[]
  /** Why the definition, run by the caller, could give other rows than the view. */
  readonly obstacle?: string | undefined
}

const edited = (text: string, edits: readonly Edit[]): string =>
  render({ text, parameters: [] }, [], edits).text

function databaseAndTable(node: SyntaxNode): readonly (Identifier | undefined)[] {
  if (node.kind === 'table') return [node.schema, node.name]
  return node.kind === 'column' && node.path.length === 3 ? node.path : []
}

/** Each shard has another name for its database. */
function withoutDatabase({ query: { text, tree }, database }: ViewDefinition): string {
  const edits = descendants(tree).flatMap((node) => {
    const [first, second] = databaseAndTable(node)
    const isQualified = first && second && first.name === database
    return isQualified ? { start: first.start, end: second.start, text: '' } : []
  })
  return edited(text, edits)
}

function hasOwnNames({ query, columns = [] }: ViewDefinition): boolean {
  let first = query.tree
  while (first.kind === 'set operation') first = first.left
  const outputs = first.kind === 'select' ? first.outputs : []
  return columns.some((name, at) => outputs[at]?.alias?.name !== name)
}

/** @returns `undefined` if a common table expression of the statement would hide a table of a definition. */
export function inlineViews(
  { statement, schema: { quote } }: Plan,
  views: ReadonlyMap<TableReference, ViewDefinition>,
): string | undefined {
  const commonTables = descendants(statement.tree)
    .flatMap((node) => ('with' in node && node.with?.tables) || [])
    .map(({ name }) => name.name.toLowerCase())
  const isHidden = [...views.values()]
    .flatMap(({ query }) => descendants(query.tree))
    .some((node) => node.kind === 'table' && commonTables.includes(node.name.name.toLowerCase()))
  if (isHidden) return undefined
  const edits = [...views].flatMap(([reference, view]) => {
    const { start, end } = reference
    const aliasEnd = reference.alias?.end ?? end
    const alias = reference.alias ? '' : ` AS ${quote(reference.name.name)}`
    const columns = hasOwnNames(view) ? ` (${view.columns?.map(quote).join(', ')})` : ''
    return [
      { start, end, text: `(${withoutDatabase(view).trim()})${alias}` },
      { start: aliasEnd, end: aliasEnd, text: columns },
    ]
  })
  return edited(statement.text, edits)
}
