/**
 * Kysely's operation tree: how to read, search and rewrite its nodes, which are plain objects.
 */
import type * as K from 'kysely'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'

export type Node = K.OperationNode
type KnownNode =
  | K.AggregateFunctionNode
  | K.AliasNode
  | K.AndNode
  | K.BinaryOperationNode
  | K.CaseNode
  | K.ColumnNode
  | K.FunctionNode
  | K.IdentifierNode
  | K.OperatorNode
  | K.OrderByItemNode
  | K.OrNode
  | K.ParensNode
  | K.PrimitiveValueListNode
  | K.RawNode
  | K.ReferenceNode
  | K.SelectQueryNode
  | K.TableNode
  | K.ValueListNode
  | K.ValueNode

export function is<Kind extends KnownNode['kind']>(
  node: Node | undefined,
  kind: Kind,
): node is Extract<KnownNode, { kind: Kind }> {
  return node?.kind === kind
}

export const isAggregate = (node: Node): boolean => is(node, 'AggregateFunctionNode')

/** A value that only the shard of a row can compute. */
export const isRowValue = ({ kind }: Node): boolean => kind === 'ReferenceNode'

export const oneKey = 'that only in a query of one shard key'

export function unsupported(feature: string, expected: string): InvalidArgumentError {
  return new InvalidArgumentError(`the query has ${feature}; expected ${expected}`)
}

/** What these hold is a name or the user's data, and no node. */
const isLeaf = ({ kind }: Node): boolean =>
  kind === 'ValueNode' ||
  kind === 'ReferenceNode' ||
  kind === 'TableNode' ||
  kind === 'PrimitiveValueListNode'

type Test = (node: Node, parent: object) => boolean

/** The first node below this one that passes the test. */
export function findBelow(parent: object, test: Test): Node | undefined {
  let found: Node | undefined
  if (Array.isArray(parent))
    for (let at = 0; at < parent.length; at++) found ??= findFrom(parent[at], parent, test)
  else for (const name in parent) found ??= findFrom(parent[name as keyof object], parent, test)
  return found
}

/** Returns whether the node or one of its descendants passes the test. */
export const contains = (node: Node, test: Test): boolean => findBelow([node], test) !== undefined

function findFrom(node: Node | undefined, parent: object, test: Test): Node | undefined {
  if (typeof node !== 'object' || node === null) return undefined
  if (Array.isArray(node)) return findBelow(node, test)
  if (test(node, parent)) return node
  return isLeaf(node) ? undefined : findBelow(node, test)
}

/** Replaces nodes from the top down. A replacement is not searched again. */
export function rewrite(node: Node, replace: (node: Node) => Node | undefined): Node {
  function visit(child: unknown): unknown {
    if (Array.isArray(child)) return child.map(visit)
    return typeof child === 'object' && child !== null ? rewrite(child as Node, replace) : child
  }
  const replaced = replace(node)
  if (replaced !== undefined || isLeaf(node)) return replaced ?? node
  const entries = Object.entries(node).map(([name, child]) => [name, visit(child)])
  return Object.fromEntries(entries)
}

/** Evens out case and spacing, up to the first quote or comment. */
const normalizeSpelling = (sql: string): string =>
  sql.replace(/^(?:(?!--|\/\*)[\w\s(),.:+*/%<>=|-])+/, (code) =>
    (code.toLowerCase().match(/[\w.]+\s?$|[\w.]+|[(),]|[^\w\s(),.]+/g) ?? []).join(' '),
  )

/** Equal for equal expressions. */
export function fingerprint(node: Node): string {
  const column = columnOf(node)
  if (column) return JSON.stringify(column)
  return JSON.stringify(node, (_, value) => {
    if (value?.isWritten && value.kind === 'RawNode')
      return { ...value, sqlFragments: value.sqlFragments.map(normalizeSpelling) }
    return typeof value === 'bigint' ? { bigint: `${value}` } : value
  })
}

/** SQL of our own. Strings are put in as they are. */
export function raw(fragments: readonly string[], ...parts: readonly (Node | string)[]): K.RawNode {
  const parameters = parts.map((part) => (typeof part === 'string' ? raw([part]) : part))
  return { kind: 'RawNode', sqlFragments: fragments, parameters }
}

/** Raw SQL that stands for the user's own expression. */
export const written = (node: K.RawNode): K.RawNode & { readonly isWritten: true } => ({
  ...node,
  isWritten: true,
})

const comparisons = /^(==?|<=?>?|>=?|!=|(not )?(in|between)|is( not)?( distinct from)?)$/

export const isComparison = (node: Node): node is K.BinaryOperationNode =>
  is(node, 'BinaryOperationNode') &&
  is(node.operator, 'OperatorNode') &&
  comparisons.test(node.operator.operator)

export const identifier = (name: string): K.IdentifierNode => ({ kind: 'IdentifierNode', name })

export function reference(table: string, column: string): K.ReferenceNode {
  return {
    kind: 'ReferenceNode',
    table: {
      kind: 'TableNode',
      table: { kind: 'SchemableIdentifierNode', identifier: identifier(table) },
    },
    column: { kind: 'ColumnNode', column: identifier(column) },
  }
}

export function columnOf(node: Node): { table: string | undefined; name: string } | undefined {
  if (!is(node, 'ReferenceNode') || !is(node.column, 'ColumnNode')) return undefined
  return { table: node.table?.table.identifier.name, name: node.column.column.name }
}
