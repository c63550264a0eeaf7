/**
 * Query routing: finds the shard keys to which a SELECT is confined, and refuses what could need rows of two shards in
 * one place.
 */
import type { SelectQueryNode } from 'kysely'
import type { Tables } from '../catalog.ts'
import { columnOf, findBelow, is, type Node, unsupported } from './tree.ts'

/** A table as the query names it. */
export interface Source {
  readonly alias: string
  readonly table: string
  /** Empty for a broadcast table. */
  readonly keys: readonly string[]
}

export interface Route {
  readonly query: SelectQueryNode
  readonly sources: readonly [Source, ...Source[]]
  /** The first sharded table, or `undefined` if the query reads only broadcast tables. */
  readonly anchor: Source | undefined
  /** The shard keys that the query can match, or `undefined` if it can match any. */
  readonly keys: readonly (readonly unknown[])[] | undefined
}

const elsewhere = 'such SQL in shard(key).transaction()'
/** A query that names more keys goes to all shards. */
const keysMax = 10_000

const unroutable: ReadonlyMap<string, string> = new Map([
  ['RawNode', 'raw SQL'],
  ['SelectQueryNode', 'a subquery'],
  ['WithNode', 'WITH'],
  ['SetOperationNode', 'a set operation'],
  ['ExplainNode', 'EXPLAIN'],
])

function isUnroutable(node: Node, parent: object): boolean {
  if (!unroutable.has(node.kind)) return false
  // Kysely keeps the direction of an order as raw SQL.
  const isDirection = (parent as { direction?: Node }).direction === node
  return !(isDirection && is(node, 'RawNode') && /^(asc|desc)$/.test(node.sqlFragments.join()))
}

/** @throws {InvalidArgumentError} */
export function routeQuery(query: Node, tables: Tables): Route {
  if (!is(query, 'SelectQueryNode')) throw unsupported('a write', elsewhere)
  const offending = findBelow(query, isUnroutable)
  if (offending !== undefined) throw unsupported(`${unroutable.get(offending.kind)}`, elsewhere)
  if (query.endModifiers?.length) throw unsupported('a locking clause', elsewhere)
  const froms = query.from?.froms ?? []
  if (froms.length !== 1) throw unsupported(`${froms.length} tables after FROM`, 'one, and joins')
  const sources: [Source, ...Source[]] = [resolveSource(froms[0] as Node, tables)]
  for (const { joinType, table, on } of query.joins ?? []) {
    const joined = resolveSource(table, tables)
    const sharded = sources.filter(isSharded)
    const isColocated =
      sharded.length === 0 || joined.keys.every((_, at) => equates(on?.on, [joined], sharded, at))
    if (!isColocated || (joinType !== 'InnerJoin' && joinType !== 'LeftJoin')) {
      throw unsupported(
        `a join of ${joined.table} that can cross shards`,
        `an inner or left join${isSharded(joined) ? ` on the shard key ${joined.keys}` : ''}`,
      )
    }
    sources.push(joined)
  }
  const sharded = sources.filter(isSharded)
  return { query, sources, anchor: sharded[0], keys: findKeys(query, sharded) }
}

const isSharded = ({ keys }: Source): boolean => keys.length > 0

/** Returns a superset of the keys that these sources have in the query's rows, or `undefined` if any key is possible. */
export function findKeys(query: SelectQueryNode, sources: Source[]): Route['keys'] {
  let keys: (readonly unknown[])[] = [[]]
  for (const at of sources[0]?.keys.keys() ?? []) {
    const values = findValues(query.where?.where, sources, at)
    if (!values || values.length * keys.length > keysMax) return undefined
    const shorter = keys
    keys = []
    for (const key of shorter) for (const value of values) keys.push([...key, value])
  }
  return keys
}

function resolveSource(node: Node, tables: Tables): Source {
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
  return sources.some(({ alias, keys }) => keys[at] === name && (table ?? alias) === alias)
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
