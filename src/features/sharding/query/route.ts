/**
 * Query routing: finds the shard keys to which a SELECT is confined, and refuses what could need rows of two shards in
 * one place.
 */
import type { SelectQueryNode } from 'kysely'
import type { Tables } from '../database/catalog.ts'
import type { ForeignKey } from './logical-catalog.ts'
import { columnOf, findBelow, is, type Node, oneKey, unsupported } from './tree.ts'

/** A table as the query names it. */
export interface Source {
  readonly alias: string
  readonly table: string
  /** Empty for a broadcast table. */
  readonly keys: readonly string[]
  /** A table of an enclosing query, which a column without a table may not mean. */
  readonly isEnclosing?: boolean
}

export interface Route {
  readonly query: SelectQueryNode
  readonly sources: readonly [Source, ...Source[]]
  /** The first sharded table, or `undefined` if the query reads only broadcast tables. */
  readonly anchor: Source | undefined
  /** The shard keys that the query can match, or `undefined` if it can match any. */
  readonly keys: readonly (readonly unknown[])[] | undefined
}

export const elsewhere = 'such SQL in shard(key).transaction(), or through pool()'
/** A query that names more keys goes to all shards. */
const keysMax = 10_000

const nested: ReadonlyMap<string, string> = new Map([
  ['SelectQueryNode', 'a subquery'],
  ['WithNode', 'WITH'],
  ['SetOperationNode', 'a set operation'],
])

/** @throws {InvalidArgumentError} */
export function requireRead(query: Node): asserts query is SelectQueryNode {
  if (!is(query, 'SelectQueryNode')) throw unsupported('a write', elsewhere)
  if (query.explain) throw unsupported('EXPLAIN', elsewhere)
  if (query.endModifiers?.length) throw unsupported('a locking clause', elsewhere)
}

/** @param links the foreign keys along which a join stays in one shard. @throws {InvalidArgumentError} */
export function routeQuery(
  query: SelectQueryNode,
  tables: Tables,
  links: readonly ForeignKey[],
): Route {
  const offending = findBelow(query, ({ kind }) => nested.has(kind))
  if (offending !== undefined)
    throw unsupported(`${nested.get(offending.kind)}`, `${oneKey}, or through pool()`)
  const froms = query.from?.froms ?? []
  if (froms.length !== 1) throw unsupported(`${froms.length} tables after FROM`, 'one, and joins')
  const sources: [Source, ...Source[]] = [resolveSource(froms[0] as Node, tables)]
  for (const { joinType, table, on } of query.joins ?? []) {
    const joined = resolveSource(table, tables)
    const sharded = sources.filter(isSharded)
    const isColocated = sharded.length === 0 || sharesKey(on?.on, joined, sharded, links)
    if (!isColocated || (joinType !== 'InnerJoin' && joinType !== 'LeftJoin')) {
      throw unsupported(
        `a join of ${joined.table} that can cross shards`,
        `an inner or left join${isSharded(joined) ? ` on the shard key ${joined.keys} or along a foreign key` : ''}`,
      )
    }
    sources.push(joined)
  }
  const sharded = sources.filter(isSharded)
  return { query, sources, anchor: sharded[0], keys: findKeys(query.where?.where, sharded) }
}

const isSharded = ({ keys }: Source): boolean => keys.length > 0

/** Returns a superset of the keys that these sources have where the condition holds, or `undefined` if any key is possible. */
export function findKeys(condition: Node | undefined, sources: Source[]): Route['keys'] {
  let keys: (readonly unknown[])[] = [[]]
  for (const at of sources[0]?.keys.keys() ?? []) {
    const values = findValues(condition, sources, at)?.filter((value) => value !== null)
    if (!values || values.length * keys.length > keysMax) return undefined
    const shorter = keys
    keys = []
    for (const key of shorter) for (const value of values) keys.push([...key, value])
  }
  return keys
}

export function resolveSource(node: Node, tables: Tables): Source {
  const named = is(node, 'AliasNode') ? node.node : node
  if (!is(named, 'TableNode') || named.table.schema !== undefined) {
    throw unsupported('a schema or an expression as its source', 'the name of a table')
  }
  const table = named.table.identifier.name
  const keys = tables.get(table)
  if (keys === undefined) throw unsupported(`the table ${table}`, [...tables.keys()].join(' or '))
  const alias = is(node, 'AliasNode') && is(node.alias, 'IdentifierNode') ? node.alias.name : table
  return { alias, table, keys }
}

/** Returns whether the node is this column of the shard key in one of these tables. */
export function isKey(node: Node, sources: readonly Source[], at: number): boolean {
  const { table, name } = columnOf(node) ?? {}
  if (name === undefined) return false
  return sources.some(
    ({ alias, keys, isEnclosing }) =>
      keys[at] === name && (table === undefined ? !isEnclosing : table === alias),
  )
}

/** Returns whether the condition gives the source the shard key of the others. */
export function sharesKey(
  condition: Node | undefined,
  source: Source,
  others: Source[],
  links: readonly ForeignKey[],
): boolean {
  const follows = (child: Source, parent: Source): boolean =>
    links.some(
      (link) =>
        link.table === child.table &&
        link.parent === parent.table &&
        link.columns.every((_, at) =>
          equates(
            condition,
            [{ ...child, keys: link.columns }],
            [{ ...parent, keys: link.parentColumns }],
            at,
          ),
        ),
    )
  return (
    source.keys.every((_, at) => equates(condition, [source], others, at)) ||
    others.some((other) => follows(source, other) || follows(other, source))
  )
}

export function equates(
  node: Node | undefined,
  one: Source[],
  other: Source[],
  at: number,
): boolean {
  if (is(node, 'ParensNode')) return equates(node.node, one, other, at)
  if (is(node, 'AndNode'))
    return [node.left, node.right].some((side) => equates(side, one, other, at))
  if (!is(node, 'BinaryOperationNode')) return false
  const { leftOperand: left, operator, rightOperand: right } = node
  if (!is(operator, 'OperatorNode') || operator.operator !== '=') return false
  return (
    (isKey(left, one, at) && isKey(right, other, at)) ||
    (isKey(right, one, at) && isKey(left, other, at))
  )
}

/** Returns a superset of the values that this key column can have where the condition holds, or `undefined` if any is possible. */
function findValues(
  node: Node | undefined,
  sources: Source[],
  at: number,
): readonly unknown[] | undefined {
  if (is(node, 'ParensNode')) return findValues(node.node, sources, at)
  if (is(node, 'AndNode') || is(node, 'OrNode')) {
    const left = findValues(node.left, sources, at)
    const right = findValues(node.right, sources, at)
    if (is(node, 'OrNode')) return left && right && [...left, ...right]
    return left && right && right.length < left.length ? right : (left ?? right)
  }
  if (!is(node, 'BinaryOperationNode') || !isKey(node.leftOperand, sources, at)) return undefined
  const { operator, rightOperand: right } = node
  if (!is(operator, 'OperatorNode')) return undefined
  if (operator.operator === '=' && is(right, 'ValueNode')) return [right.value]
  return operator.operator === 'in' && is(right, 'PrimitiveValueListNode')
    ? right.values
    : undefined
}
