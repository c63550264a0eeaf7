/**
 * Raw SQL in a query of Kysely. It is not parsed, so it is allowed only if it can neither read a table nor change the meaning
 * of the conditions around it.
 */
import type { RawNode, SelectQueryNode } from 'kysely'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { findBelow, is, isAggregate, type Node, unsupported } from './tree.ts'

/** Kysely keeps the direction of an order as raw SQL. */
export const isDirection = (node: RawNode, parent: object): boolean =>
  (parent as { direction?: Node }).direction === node &&
  /^(asc|desc)$/.test(node.sqlFragments.join())

function textOf(node: Node | undefined): string {
  if (node === undefined) return ''
  if (is(node, 'SelectQueryNode')) return '()'
  if (!is(node, 'RawNode')) return is(node, 'OrNode') ? ' x or x ' : ' x '
  return node.sqlFragments.map((text, at) => text + textOf(node.parameters[at])).join('')
}

function isSelfContained(node: RawNode, dialect: SqlDialect): boolean {
  const written = textOf(node).toLowerCase()
  // Where such a string ends depends on the settings of the server.
  if (/\\['"]/.test(written)) return false
  let text = written
    .replaceAll(/'[^']*'|"[^"]*"|`[^`]*`/g, ' x ')
    // The JSON helpers of Kysely select from a subquery that is in the tree.
    .replace(/^(\s*\(select\b)(.*)\bfrom \(\) as \w+\)$/s, (all, _, list) =>
      /\bfrom\b/.test(list) ? all : `(${list})`,
    )
    .replaceAll(/\bdistinct\s+from\b/g, '=')
  const own = { postgres: /\$/, mysql: /#/, sqlite: /\[|\bin\b(?!\s*\()/ }[dialect]
  if (own.test(text) || /['"`;]|--|\/\*|(?<![a-z_])(select|table)\b/.test(text)) return false
  const nested = /\([^()]*\)|\bcase\b((?!\bcase\b)[^()])*?\bend\b/
  while (nested.test(text)) text = text.replace(nested, ' x ')
  if (dialect === 'mysql' && /\|\||:=/.test(text)) return false
  const count = (word: RegExp): number => text.split(word).length
  const escapes =
    /[()]|(?<![a-z_])(x?or|case|from|join|union|intersect|except|into|for|lock|group\s+by|having|order|limit|offset|fetch)\b/
  return !escapes.test(text) && count(/\bbetween\b/) <= count(/\band\b/)
}

/** @throws {InvalidArgumentError} */
export function requireSelfContained(query: Node, dialect: SqlDialect): void {
  const embedded = new Set<object>()
  findBelow(query, (node, parent) => {
    if (!is(node, 'RawNode')) return false
    embedded.add(node.parameters)
    if (embedded.has(parent) || isSelfContained(node, dialect)) return false
    throw unsupported(
      'raw SQL with a subquery, a clause, a comment, or OR outside parentheses',
      'one expression, or such SQL through pool()',
    )
  })
}

/** The parts of a condition of which it matters only whether they are zero. */
function testedParts(node: Node | undefined): (Node | undefined)[] {
  if (is(node, 'AndNode') || is(node, 'OrNode')) return [node.left, node.right].flatMap(testedParts)
  return is(node, 'ParensNode') ? testedParts(node.node) : [node]
}

const codeOf = (node: Node): string =>
  textOf(node)
    .toLowerCase()
    .replaceAll(/'[^']*'|"[^"]*"|`[^`]*`/g, ' x ')

const isMatch = (node: Node): boolean => is(node, 'RawNode') && /\bagainst\s*\(/.test(codeOf(node))

/** Each physical table of MySQL scores MATCH by its own rows. In natural language mode, the scores are also the default order. */
export function requireNoScores(query: SelectQueryNode): void {
  const tested = testedParts(query.where?.where)
  findBelow(query, (node) => {
    if (!isMatch(node)) return false
    const [, search] =
      /^\s*match\s*\([^()]*\)\s*against\s*\(([^()]+)\)\s*(>\s*0\s*)?$/.exec(codeOf(node)) ?? []
    const hasOwnOrder =
      search?.includes('boolean') ||
      query.orderBy ||
      query.groupBy ||
      findBelow([query.selections], isAggregate)
    if (search && !search.includes('expansion') && hasOwnOrder && tested.includes(node))
      return false
    throw unsupported(
      'a MATCH whose scores come from several physical tables',
      'it as a where() of its own, without query expansion, and an order by a column',
    )
  })
}
