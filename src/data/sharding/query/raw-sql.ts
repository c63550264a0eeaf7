/**
 * Raw SQL in a query of Kysely. It is not parsed, so it is allowed only if it can neither read a table nor change the meaning
 * of the conditions around it.
 */
import type { RawNode } from 'kysely'
import type { SqlDialect } from '../../../ports/transaction.ts'
import { findBelow, is, type Node, unsupported } from './tree.ts'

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
