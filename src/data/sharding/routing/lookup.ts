/**
 * Reads of one table by primary key alone, with which ORMs reload the rows that they have written.
 */
import type { SqlResult } from '../../sql/pool/types.ts'
import { loadParser } from '../../sql/syntax/parser.ts'
import type { Expression, Item } from '../../sql/syntax/tree.ts'
import { descendants } from '../../sql/syntax/walk.ts'
import { queryPrimaries, type RoutedCall } from './call.ts'
import { insertAt, namesOf, rewritten } from './physical.ts'
import { type Plan, planOf, type TableUse } from './plan.ts'
import { executeRead } from './read.ts'
import { amongSql } from './schema.ts'
import { aliasOf } from './unions.ts'

interface Lookup {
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
  const isListed = (operator === '=' || operator === 'in') && values.every(isConstant)
  return isListed && column?.kind === 'column'
    ? [plan.schema.fold(column.path.at(-1)?.name ?? '')]
    : []
}

function findLookup(plan: Plan): Lookup | undefined {
  const {
    schema,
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
  const primaryKey = schema.catalog.primaryKeys.get(use.table)?.map(schema.fold)
  const listed = listedColumns(plan, where.expression)
  if (!primaryKey?.length || !primaryKey.every((name) => listed.includes(name))) return undefined
  const isList = descendants(where.expression).some(
    (node) =>
      node.kind === 'operation' &&
      (node.operator === 'or' || (node.operator === 'in' && node.operands.length > 2)),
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
  const hasKey = lookup.use.keyBounds.every((bound) => bound !== undefined)
  return access.keys.length === 1 && !hasKey ? readOwnKeyFirst(call, lookup) : undefined
}

/** InnoDB returns such rows in the order of the primary key, and TypeORM assigns them to its new entities by position. */
async function readInKeyOrder(call: RoutedCall, { use, where, primaryKey }: Lookup) {
  const { statement, schema } = call.plan
  const order = ` ORDER BY ${qualified(call.plan, use, primaryKey)} `
  const text = statement.text.slice(0, where.end) + order + statement.text.slice(where.end)
  const [ordered] = (await loadParser('mysql'))(text)
  const plan = planOf(schema.router, schema.catalog, ordered as Plan['statement'])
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
