/**
 * Reads of one table by primary key alone, with which ORMs reload the rows that they have written. No database keeps such a key from
 * repeating in another shard, so a statement that takes it for one row fails if it finds two.
 */
import type { SqlResult } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { loadParser } from '../sql/syntax/parser.ts'
import { render } from '../sql/syntax/render.ts'
import type { Expression, Item, Select } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'
import { queryPrimaries, type RoutedCall } from './call.ts'
import { insertAt, namesOf, replace, rewritten } from './physical.ts'
import { type Plan, planOf, type TableUse } from './plan.ts'
import { executeRead } from './read.ts'
import { amongSql } from './schema.ts'
import { aliasOf } from './unions.ts'
import { constantOf } from './values.ts'

export interface Lookup {
  readonly use: TableUse
  readonly where: Item
  readonly primaryKey: readonly string[]
  readonly isList: boolean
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
  return isListed && column?.kind === 'column'
    ? [plan.schema.fold(column.path.at(-1)?.name ?? '')]
    : []
}

function findLookup(plan: Plan): Lookup | undefined {
  const {
    sharded: [use],
    statement: { tree },
  } = plan
  if (!use || tree.kind !== 'select' || !tree.where || tree.with) return undefined
  const { where, from, outputs } = tree
  if (plan.sources.length > 1 || from?.items.length !== 1 || from.items[0] !== use.reference)
    return undefined
  if (tree.distinct || tree.having || tree.groups[0] || tree.order[0] || tree.extras[0])
    return undefined
  if (
    use.reference.columnAliases[0] ||
    outputs.flatMap(({ expression }) => descendants(expression)).some(({ kind }) => kind === 'call')
  )
    return undefined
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
export function executeLookup(call: RoutedCall): Promise<SqlResult> | undefined {
  const { plan, access } = call
  if (!lookups.has(plan)) lookups.set(plan, findLookup(plan))
  const lookup = lookups.get(plan)
  if (lookup === undefined) return undefined
  if (lookup.isList) return plan.schema.isPostgres ? undefined : readInKeyOrder(call, lookup)
  const { keyBounds, tableBounds } = lookup.use
  const hasKey = !keyBounds.includes(undefined)
  if (hasKey && !tableBounds.includes(undefined)) return undefined
  return readOneRow(call, lookup, access.keys.length === 1 && !hasKey)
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

async function planFor({ schema }: Plan, text: string): Promise<Plan> {
  const [statement] = (await loadParser(schema.isPostgres ? 'postgres' : 'mysql'))(text)
  return planOf(schema.router, schema.catalog, statement as Plan['statement'])
}

async function readOneRow(call: RoutedCall, lookup: Lookup, isOwnKeyFirst: boolean) {
  const { access, plan, request } = call
  const { limit } = plan.statement.tree as Select
  const count = limit && constantOf(limit.expression, request.values, 'integer')
  if (limit && String(count) === '1') {
    // The limit would hide a second row.
    const next = render(plan.statement, request.values, [replace(limit, ' 2 ')])
    const wider = {
      ...call,
      plan: await planFor(plan, next.text),
      request: { ...request, ...next },
    }
    return executeLookup(wider) ?? executeRead(call)
  }
  const result = await (isOwnKeyFirst ? readOwnKeyFirst(call, lookup) : executeRead(call))
  if (access.client.rowsOf(result).length > 1) throw repeatedKeyRefusal(plan, lookup)
  return result
}

/** InnoDB returns such rows in the order of the primary key, and TypeORM assigns them to its new entities by position. */
async function readInKeyOrder(call: RoutedCall, { use, where, primaryKey }: Lookup) {
  const { statement } = call.plan
  const order = ` ORDER BY ${qualified(call.plan, use, primaryKey)} `
  const text = statement.text.slice(0, where.end) + order + statement.text.slice(where.end)
  const plan = await planFor(call.plan, text)
  return executeRead({ ...call, plan, request: { ...call.request, text } })
}

/** If the transaction's key has the row, the transaction needs no other database, and can be SERIALIZABLE. */
async function readOwnKeyFirst(call: RoutedCall, { use, where }: Lookup) {
  const { access, plan, request } = call
  const { keys } = access
  const { values } = request
  const own = amongSql(plan.schema, qualified(plan, use, plan.schema.shardKey(use.table)), keys)
  const edits = [insertAt(where.start, '('), insertAt(where.end, `) AND ${own} `)]
  const narrowed = rewritten(
    plan,
    request,
    { names: namesOf(plan, values, keys), values, keys },
    edits,
  )
  const result = await queryPrimaries(access, keys, () => narrowed, access.read)
  return access.client.rowsOf(result).length > 0 ? result : executeRead(call)
}
