/**
 * Spells out the shorthands that a partial query cannot keep, because it has other outputs and clauses than the user's query.
 */

import { dialects } from '../database/dialects.ts'
import type { SqlRequest } from '../sql/pool/types.ts'
import { render } from '../sql/syntax/render.ts'
import type { Identifier, ParsedStatement, Query, Select, Span } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import {
  expressionsOf,
  isInside,
  partsOf,
  type Relation,
  relationsOf,
  type Scopes,
} from './scopes.ts'

export interface Context {
  readonly statement: ParsedStatement<Query>
  readonly values: readonly unknown[]
  readonly scopes: Scopes
}

type Parts = readonly (Span | string)[]

/** Replaces a span. Unlike an edit, it can copy parts of the statement that have parameters. */
export interface Rewrite extends Span {
  readonly parts: Parts
}

/** @param rewrites must not overlap. */
export function applyRewrites(
  { statement, values }: Context,
  rewrites: readonly Rewrite[],
): SqlRequest {
  const parts: (Span | string)[] = []
  let start = 0
  for (const rewrite of rewrites.toSorted((one, other) => one.start - other.start)) {
    parts.push({ start, end: rewrite.start }, ...rewrite.parts)
    start = rewrite.end
  }
  return render(statement, values, [], [...parts, { start, end: statement.text.length }])
}

const insertion = (at: number, text: string): Rewrite => ({ start: at, end: at, parts: [text] })

/** Statements without any shorthand, which most are. */
const plain = new WeakSet<Scopes>()

/** The rewrites for one shorthand, or `undefined` if none is left. */
export function expandShorthand(context: Context): Rewrite[] | undefined {
  const { statement, scopes } = context
  if (plain.has(scopes)) return undefined
  const nodes = descendants(statement.tree)
  // `(a JOIN b ON …) AS j` → `(SELECT * FROM a JOIN b ON …) AS j`
  for (const node of nodes)
    if (node.kind === 'join' && node.named) return [insertion(node.named.start, 'SELECT * FROM ')]
  for (const node of nodes) {
    const rewrites =
      node.kind === 'select' && (inlineWindows(context, node) ?? renameTwins(context, node))
    if (rewrites) return rewrites
  }
  plain.add(scopes)
  return undefined
}

/**
 *     SELECT rank() OVER w FROM orders WINDOW w AS (PARTITION BY user_id)
 *       → SELECT rank() OVER (PARTITION BY user_id) FROM orders
 */
function inlineWindows({ statement: { text }, scopes }: Context, select: Select) {
  const { windows, outputs } = select
  if (windows === undefined) return undefined
  const { list } = windows

  /** `undefined` if the database would reject the name. */
  function definitionOf({ name }: Identifier, depth: number): Parts | undefined {
    const window = list.find((one) => scopes.isSame(one.name.name, name))
    if (!window || depth > list.length) return undefined
    if (!window.base) return [window]
    const base = definitionOf(window.base, depth + 1)
    return base && [...base, { start: window.base.end, end: window.end }]
  }

  const rewrites: Rewrite[] = [{ ...windows, parts: [] }]
  for (const call of expressionsOf(select).flatMap(partsOf)) {
    if (call.kind !== 'call' || !call.windowName) continue
    const definition = definitionOf(call.windowName, 0)
    if (definition === undefined || isInside(call, windows)) return undefined
    const hasParentheses = call.windowName.end < call.end
    const parts = hasParentheses ? definition : ['(', ...definition, ')']
    rewrites.push({ ...call.windowName, parts })
  }
  // MySQL names an output by its text.
  for (const { alias, start, end } of scopes.isPostgres ? [] : outputs) {
    if (alias || !rewrites.some((rewrite) => isInside(rewrite, { start, end }))) continue
    const name = text.slice(start, end).replaceAll('?', '_').slice(0, 255)
    rewrites.push(insertion(end, ` AS ${dialects.mysql.quote(name)} `))
  }
  return rewrites
}

const twinsOf = ({ columns = [] }: Relation): string[] =>
  columns.map(({ name }) => name).filter((name, at, all) => all.indexOf(name) !== at)

/**
 * Only Postgres allows a subquery two outputs of one name, and only `*` can select them.
 *
 *     SELECT * FROM (SELECT o.id, u.id FROM …) x
 *       → SELECT x.id AS id, x.holdfast_1 AS id FROM (SELECT o.id, u.id FROM …) x (id, holdfast_1)
 */
function renameTwins({ scopes }: Context, select: Select): Rewrite[] | undefined {
  const { quote } = dialects.postgres
  const starred = (scopes.results.get(select) ?? []).filter(({ item }) => !item)
  const relations = new Set(starred.flatMap(({ binding }) => binding?.relation ?? []))
  const relation = [...relations].find((one) => twinsOf(one).length > 0)
  if (!scopes.isPostgres || relation?.select !== select || relation.item.kind === 'join')
    return undefined
  const { item, columns = [] } = relation
  // A use of such a name is an error, and a whole row would show the new names.
  const isUsed = [...scopes.bindings].some(
    ([node, { relation: own, name }]) =>
      own === relation &&
      !select.outputs.some(({ expression }) => expression === node && node.kind === 'star') &&
      (!name || twinsOf(relation).includes(name)),
  )
  if (isUsed) return undefined

  const names = columns.map(({ name }, at) =>
    columns.findIndex((one) => one.name === name) < at ? `holdfast_${at}` : name,
  )
  const spelled = (owner: Relation) =>
    (owner.columns ?? []).map(({ name }, at) => {
      const own = owner === relation ? names[at] : name
      return `${quote(owner.alias)}.${quote(own ?? name)} AS ${quote(name)}`
    })
  const stars = select.outputs.flatMap(({ expression: node }) => {
    if (node.kind !== 'star') return []
    const named = scopes.bindings.get(node)?.relation
    const owners = named ? [named] : relationsOf(scopes, select)
    return owners.includes(relation) ? { ...node, parts: [` ${owners.flatMap(spelled)} `] } : []
  })
  const list = names.map(quote).join(', ')
  const [first] = item.columnAliases
  if (first)
    return [
      ...stars,
      { start: first.start, end: item.columnAliases.at(-1)?.end ?? 0, parts: [list] },
    ]
  if (item.alias) return [...stars, insertion(item.alias.end, ` (${list}) `)]
  return item.kind === 'table'
    ? [...stars, insertion(item.end, ` AS ${quote(relation.alias)} (${list}) `)]
    : undefined
}
