/**
 * Decides where a statement runs, and with which SQL. The decision is a value: `execute.ts` follows it, and `explain/` shows it.
 * Nothing here reads a database, so what depends on stored rows is a step of the route.
 *
 *     SELECT * FROM orders WHERE user_id = 7    read
 *     SELECT count(*) FROM orders               merge
 *     DELETE FROM orders WHERE user_id = 7      write
 *     DELETE FROM orders WHERE id = 3           find keys, and then write
 */

import type { ShardAccess } from '../pool/types.ts'
import type { SqlRequest } from '../sql/pool/types.ts'
import { quotingModeRefusal, unsupportedSql } from '../sql/refusal.ts'
import { descendants, type SyntaxNode } from '../sql/syntax/walk.ts'
import { insertedColumns } from './analysis/conditions.ts'
import { matchesOf, requireNoRelevance } from './analysis/relevance.ts'
import type { BoundStatement } from './call.ts'
import { type RowRoute, routeLookup } from './lookup.ts'
import { hasUnion, namesOf, rewritten } from './physical.ts'
import type { Plan } from './plan.ts'
import { routeRead, type SelectRoute, type SingleRoute } from './read.ts'
import { shardKeysOf } from './values.ts'
import { routeCompound } from './writes/compound.ts'
import { routeInsert } from './writes/insert.ts'
import { routeLocking } from './writes/locking.ts'
import type { FencedRoute } from './writes/routes.ts'
import { routeChange } from './writes/update.ts'

/** A statement that uses no sharded table. `sequence` has no table either, but draws a number in the default database. */
export interface DirectRoute {
  readonly kind: 'tableless' | 'sequence' | 'broadcast'
  readonly request: SqlRequest
}

export interface UnshardedRoute {
  readonly kind: 'unsharded'
  readonly request: SqlRequest
  readonly isWrite: boolean
}

export type Route = DirectRoute | UnshardedRoute | SelectRoute | RowRoute | FencedRoute

/** What a route depends on besides the statement. */
export type Caller = Pick<ShardAccess, 'keys'>

const separately = 'Use a statement for each, and pass the values from one to the other'

/** @throws {InvalidArgumentError} the statement could give another result than in one database. */
export function routeOf(bound: BoundStatement, caller: Caller): Route {
  const { plan, request, hiddenUse = 'none' } = bound
  const [mode] = plan.schema.catalog.quotingModes
  if (mode) throw quotingModeRefusal(mode)
  if (plan.unsharded || hiddenUse !== 'none') return routeUnsharded(bound, hiddenUse === 'write')
  if (plan.hasRowAddress) requireOneTable(bound)
  const hasSequence = plan.sequenceCalls.length > 0
  const isFenced = plan.targets.size > 0 || plan.locking.length > 0
  requireComparableScores(bound)
  if (plan.sharded.length > 0) {
    if (hasSequence) requireNoSequence(plan)
    if (bound.withViews) return routeWithViews(bound, bound.withViews)
    return isFenced ? routeFenced(bound) : (routeLookup(bound, caller) ?? routeRead(bound))
  }
  if (plan.sources.some(({ kind }) => kind === 'broadcast'))
    return isFenced ? { kind: 'broadcast', request: asWritten(bound) } : routeRead(bound)
  if (isFenced) return routeUnsharded(bound, true)
  return { kind: hasSequence ? 'sequence' : 'tableless', request }
}

/** The views stay in the statement, so one database must answer it as it is. */
function routeWithViews(
  { plan: inlined }: BoundStatement,
  { plan, request, obstacle }: NonNullable<BoundStatement['withViews']>,
): SingleRoute {
  const keys = shardKeysOf(inlined.schema, inlined.sharded, request.values)
  const isPlain = inlined.targets.size === 0 && inlined.locking.length === 0
  if (!isPlain || keys === undefined || keys.length > 1)
    throw unsupportedSql(
      `${obstacle}, so it can only be in a query of one shard key`,
      'Add a condition on one shard key, or name its tables in the statement itself',
    )
  return { kind: 'read', plan, request, keys, names: namesOf(plan, request.values) }
}

function requireOneTable({ plan, request: { values } }: BoundStatement): void {
  const keys = shardKeysOf(plan.schema, plan.sharded, values)
  if (keys === undefined || keys.length > 1 || hasUnion(namesOf(plan, values)))
    throw unsupportedSql('ctid identifies a row only in one physical table', 'Use the primary key')
}

function requireComparableScores({ plan, request: { values } }: BoundStatement): void {
  for (const { call, table } of matchesOf(plan)) {
    const keys = shardKeysOf(plan.schema, plan.sharded, values)
    const physical = (table && namesOf(plan, values).get(table)) ?? []
    if (keys === undefined || keys.length > 1 || physical.length > 1) requireNoRelevance(plan, call)
  }
}

const asWritten = ({ plan, request }: BoundStatement): SqlRequest =>
  rewritten(plan, request, { names: new Map(), values: request.values })

/** The first table that is not sharded, as the statement spells it. */
export const unshardedName = ({ unsharded, statement }: Plan): string | undefined =>
  unsharded && statement.text.slice(unsharded.reference.start, unsharded.reference.end)

function routeUnsharded(bound: BoundStatement, isWrite: boolean): UnshardedRoute {
  const { plan } = bound
  const other =
    plan.sharded[0]?.source ?? [...plan.targets.values()].find(({ kind }) => kind === 'broadcast')
  if (other === undefined)
    return {
      kind: 'unsharded',
      request: asWritten(bound),
      isWrite: isWrite || plan.targets.size > 0,
    }
  const name = unshardedName(plan) ?? `a table in ${plan.functions[0]}()`
  throw unsupportedSql(
    `The statement combines the ${other.kind} table ${other.table} with ${name}, which is in only one database`,
    `${separately}, or list that table in "tables" or "broadcast"`,
  )
}

function routeFenced(bound: BoundStatement): FencedRoute {
  const { targets, sharded, statement } = bound.plan
  const { tree } = statement
  for (const { kind, table } of targets.values()) {
    if (kind !== 'sharded')
      throw unsupportedSql(
        `A write to the ${kind} table ${table} cannot use the sharded table ${sharded[0]?.table}`,
        separately,
      )
  }
  if (targets.size === 0) return routeLocking(bound)
  if (targets.size > 1 || !('table' in tree)) return routeCompound(bound)
  return tree.kind === 'insert' ? routeInsert(bound, tree) : routeChange(bound, tree)
}

/** A key is evaluated beforehand, and the counter of a unique column is checked for offsets. See `new-rows.ts`. */
function checkedCalls({ schema, targets }: Plan): SyntaxNode[] {
  return [...targets].flatMap(([write, { table }]) => {
    if (write.kind !== 'insert' || write.source?.kind !== 'values') return []
    const keys = [...schema.shardKey(table), ...schema.tableKey(table)]
    const columns = insertedColumns(schema, write)
    return write.source.samples.flatMap(({ cells }) =>
      cells.flatMap(({ expression }, at) => {
        if (keys.includes(columns[at] ?? '')) return descendants(expression)
        return schema.catalog.counters.has(`${table}.${columns[at]}`) ? [expression] : []
      }),
    )
  })
}

/** Each database has its own copy of a sequence, so a statement on sharded tables would draw numbers that other databases draw too. */
function requireNoSequence(plan: Plan): void {
  if (plan.schema.router.set.guard === false) return
  const checked = new Set(checkedCalls(plan))
  if (plan.sequenceCalls.some((call) => !checked.has(call)))
    throw unsupportedSql(
      `nextval() would count separately in each database of ${plan.sharded[0]?.table}, so its numbers would repeat`,
      'Call it in a SELECT without tables, and pass the number as a value',
    )
}
