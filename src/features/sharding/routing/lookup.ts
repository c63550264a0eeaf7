/**
 * Reads of one table by primary key alone, with which ORMs reload the rows that they have written. No database keeps such a key from
 * repeating in another shard, so a statement that takes it for one row fails if it finds two.
 *
 *     SELECT * FROM orders WHERE id = 3 LIMIT 1
 *       → SELECT * FROM orders WHERE id = 3 LIMIT 2, in all databases
 */
import type { ShardAccess } from '../pool/types.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { render } from '../sql/syntax/render.ts'
import type { Expression, Item, Select } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import { type BoundStatement, queryPrimaries } from './call.ts'
import { insertAt, namesOf, replace, rewritten } from './physical.ts'
import { type Plan, planOfText, type TableUse } from './plan.ts'
import { executeSelect, routeRead, type SelectRoute } from './read.ts'
import { amongSql } from './schema.ts'
import { aliasOf } from './unions.ts'
import { constantOf, type Keys } from './values.ts'

export interface Lookup {
  readonly use: TableUse
  readonly where: Item
  readonly primaryKey: readonly string[]
  readonly isList: boolean
}

/** A read that must find at most one row. */
export interface RowRoute {
  readonly kind: 'row'
  readonly lookup: Lookup
  /** Tried first. If the transaction's key has the row, the transaction needs no other database, and can be SERIALIZABLE. */
  readonly own: { readonly keys: Keys; readonly request: SqlRequest } | undefined
  readonly read: SelectRoute
}

const lookups = new WeakMap<Plan, Lookup | undefined>()

const isConstant = ({ kind }: Expression): boolean => kind === 'parameter' || kind === 'literal'

/** The columns for which the condition allows only listed values. */
function listedColumns(plan: Plan, condition: Expression): string[] {
  if (condition.kind !== 'operation') return []
  const { operator, operands } = condition
  if (operator === 'and' || operator === 'or') {
    const lists = operands.map((operand) => listedColumns(plan, operand))
    if (operator === 'and') return lists.flat()
    return (lists[0] ?? []).filter((name) => lists.every((list) => list.includes(name)))
  }
  const [column, ...values] = operands
  const isListed = /^(=|in|any)$/.test(operator) && values.every(isConstant)
  if (!isListed || column?.kind !== 'column') return []
  return [plan.schema.fold(column.path.at(-1)?.name ?? '')]
}

function findLookup(plan: Plan): Lookup | undefined {
  const [use] = plan.sharded
  const { tree } = plan.statement
  if (!use || tree.kind !== 'select' || !tree.where || tree.with) return undefined
  const { where, from, outputs } = tree
  if (plan.sources.length > 1 || from?.items.length !== 1 || from.items[0] !== use.reference)
    return undefined
  if (tree.distinct || tree.having || tree.groups[0] || tree.order[0] || tree.extras[0])
    return undefined
  const outputNodes = outputs.flatMap(({ expression }) => descendants(expression))
  const hasCall = outputNodes.some(({ kind }) => kind === 'call')
  if (hasCall || use.reference.columnAliases.length > 0) return undefined
  return lookupOf(plan, use, where)
}

/** `undefined` unless the condition, which is on this table alone, lists primary keys. */
export function lookupOf(plan: Plan, use: TableUse, where: Item): Lookup | undefined {
  const { schema } = plan
  const primaryKey = schema.catalog.primaryKeys.get(use.table)?.map(schema.fold)
  const listed = listedColumns(plan, where.expression)
  if (!primaryKey?.length || !primaryKey.every((name) => listed.includes(name))) return undefined
  const isList = descendants(where.expression).some(
    (node) =>
      node.kind === 'operation' &&
      (/^(or|any)$/.test(node.operator) || (node.operator === 'in' && node.operands.length > 2)),
  )
  return { use, where, primaryKey, isList }
}

const qualified = (
  { schema: { quote } }: Plan,
  { reference }: TableUse,
  columns: readonly string[],
) => columns.map((name) => `${quote(aliasOf(reference))}.${quote(name)}`)

/** `undefined` if the read needs no special treatment. */
export function routeLookup(
  bound: BoundStatement,
  caller: Pick<ShardAccess, 'keys'>,
): RowRoute | SelectRoute | undefined {
  const { plan, request } = bound
  if (!lookups.has(plan)) lookups.set(plan, findLookup(plan))
  const lookup = lookups.get(plan)
  if (lookup === undefined) return undefined
  if (lookup.isList)
    return plan.schema.isPostgres ? undefined : routeRead(inKeyOrder(bound, lookup))
  const { keyBounds, tableBounds } = lookup.use
  const hasKey = !keyBounds.includes(undefined)
  if (hasKey && !tableBounds.includes(undefined)) return undefined
  const { limit } = plan.statement.tree as Select
  if (limit && String(constantOf(limit.expression, request.values, 'integer')) === '1') {
    // The limit would hide a second row.
    const next = render(plan.statement, request.values, [replace(limit, ' 2 ')])
    const wider = { plan: planOfText(plan.schema, next.text), request: { ...request, ...next } }
    return routeLookup(wider, caller)
  }
  const { keys } = caller
  const isOwnKeyFirst = keys.length === 1 && !hasKey
  const own = isOwnKeyFirst ? { keys, request: underKeys(bound, lookup, keys) } : undefined
  return { kind: 'row', lookup, own, read: routeRead(bound) }
}

export async function readRow(
  access: ShardAccess,
  { lookup, own, read }: RowRoute,
): Promise<SqlResult> {
  const { rowsOf } = access.client
  let result = own && (await queryPrimaries(access, own.keys, () => own.request, access.read))
  if (!result || rowsOf(result).length === 0) result = await executeSelect(access, read)
  if (rowsOf(result).length > 1) throw repeatedKeyRefusal(read.plan, lookup)
  return result
}

export function repeatedKeyRefusal(
  { schema }: Plan,
  { use: { table }, primaryKey }: Lookup,
): Error {
  const keys = new Set([...schema.shardKey(table), ...schema.tableKey(table)])
  return unsupportedSql(
    `Rows of ${table} in different shards have the same primary key (${primaryKey})`,
    `Name ${[...keys].join(' and ')} too, and give one of them another id. To have inserts checked, also create a unique index on ${primaryKey}`,
  )
}

/** InnoDB returns such rows in the order of the primary key, and TypeORM assigns them to its new entities by position. */
function inKeyOrder(
  { plan, request }: BoundStatement,
  { use, where, primaryKey }: Lookup,
): BoundStatement {
  const written = plan.statement.text
  const order = ` ORDER BY ${qualified(plan, use, primaryKey)} `
  const text = written.slice(0, where.end) + order + written.slice(where.end)
  return { plan: planOfText(plan.schema, text), request: { ...request, text } }
}

function underKeys(
  { plan, request }: BoundStatement,
  { use, where }: Lookup,
  keys: Keys,
): SqlRequest {
  const { values } = request
  const own = amongSql(plan.schema, qualified(plan, use, plan.schema.shardKey(use.table)), keys)
  const edits = [insertAt(where.start, '('), insertAt(where.end, `) AND ${own} `)]
  return rewritten(plan, request, { names: namesOf(plan, values, keys), values, keys }, edits)
}
