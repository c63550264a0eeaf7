/**
 * Runs one query or write of the pool: resolves its names with the catalog, finds its route, and follows that. It gives what one
 * database would give, or is refused before it changes anything.
 */

import { guardError } from '../guard/errors.ts'
import { anyExists } from '../map/table-checks.ts'
import type { ShardAccess } from '../pool/types.ts'
import { catalogOf } from '../query/query-catalog.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { loadedParser, loadParser } from '../sql/syntax/parser.ts'
import { descendants } from '../sql/syntax/walk.ts'
import type { RoutedCall } from './call.ts'
import { resolveDefinitions } from './definitions/views.ts'
import { withIntegerTypes } from './integer-types.ts'
import { readRow } from './lookup.ts'
import { type Plan, planOf } from './plan.ts'
import { executeSelect } from './read.ts'
import { type Route, routeOf, type UnshardedRoute, unshardedName } from './route.ts'
import { requireCurrentCopy, unlistedRefusal } from './stored-tables.ts'
import { requireLocalEffects } from './unsharded-writes.ts'
import { shardKeysOf } from './values.ts'
import { executeFenced } from './writes/execute.ts'

export async function executeStatement(
  access: ShardAccess,
  statement: Plan['statement'],
  request: SqlRequest,
): Promise<SqlResult> {
  const call = await resolveCall(access, statement, request)
  return withIntegerTypes(call, routeAndExecute)
}

const routeAndExecute = (call: RoutedCall): Promise<SqlResult> => withRoute(call, executeRoute)

/** Reads what the route depends on: the catalog, and the definitions of views and functions. */
export async function resolveCall(
  access: ShardAccess,
  statement: Plan['statement'],
  request: SqlRequest,
): Promise<RoutedCall> {
  const plan = await loadPlan(access, statement)
  const dialect = plan.schema.isPostgres ? 'postgres' : 'mysql'
  const parse = loadedParser(dialect) ?? (await loadParser(dialect))
  async function run(part: SqlRequest): Promise<SqlResult> {
    const { keys, holdsConnections } = access
    const onPrimaries = { ...access, keys, holdsConnections, read: access.readPrimary }
    return executeStatement(onPrimaries, parse(part.text)[0] as Plan['statement'], part)
  }
  const call = { access, plan, request, run }
  return plan.unsharded || plan.functions.length > 0 ? resolveDefinitions(call) : call
}

/** Reads the catalog through the session, whose transaction may hold the last free connection. */
async function loadPlan(access: ShardAccess, statement: Plan['statement']): Promise<Plan> {
  const { router } = access
  const cache = catalogOf(router)
  const catalog = await (cache.isLoaded() || !access.holdsConnections
    ? cache.get()
    : access.readPrimary('any', cache.get))
  try {
    return planOf(router, catalog, statement)
  } catch (error) {
    // On MySQL a table can be qualified by a database whose catalog has not been read yet.
    if (!descendants(statement.tree).some((node) => node.kind === 'table' && node.schema))
      throw error
    const complete = await access.read('all', (targets) =>
      cache.current(targets, Number.POSITIVE_INFINITY),
    )
    return planOf(router, complete, statement)
  }
}

/** Passes the route of the call to the work. */
export function withRoute<Result>(
  call: RoutedCall,
  work: (call: RoutedCall, route: Route) => Promise<Result>,
): Promise<Result> {
  let route: Route
  try {
    route = routeOf(call, call.access)
  } catch (refusal) {
    return reconsider(call, refusal).then((fresh) => withRoute(fresh, work))
  }
  return work(call, route)
}

/** A read can be refused for the lack of a column or foreign key that is new. @returns the call with a newer catalog. */
async function reconsider(call: RoutedCall, refusal: unknown): Promise<RoutedCall> {
  const { access, plan, request } = call
  const { router, catalog } = plan.schema
  const name = unshardedName(plan)
  // A misspelled table gets the database's own error.
  if (name) await access.unsharded({ text: `SELECT 1 FROM ${name} WHERE 1 = 0`, values: [] }, false)
  if (name || plan.targets.size > 0 || plan.locking.length > 0) throw refusal
  const scope = shardKeysOf(plan.schema, plan.sharded, request.values) ?? 'all'
  const current = await access
    .read(scope, (targets) => catalogOf(router).current(targets, 0))
    .catch(() => catalog)
  if (current === catalog) throw refusal
  return { ...call, plan: planOf(router, current, plan.statement) }
}

export function executeRoute(call: RoutedCall, route: Route): Promise<SqlResult> {
  const { access } = call
  switch (route.kind) {
    case 'read':
    case 'merge':
      return executeSelect(access, route)
    case 'row':
      return readRow(access, route)
    case 'tableless':
      return access.tableless(route.request)
    case 'sequence':
      return access.unsharded(route.request, false)
    case 'broadcast':
      return access.broadcast(route.request)
    case 'unsharded':
      return executeUnsharded(call, route)
    default:
      return executeFenced(call, route)
  }
}

/** Checks that the default database alone can answer. @returns whether one of the tables has been sharded before. */
export async function checkUnsharded(call: RoutedCall): Promise<boolean> {
  const wasSharded = await requireNotSharded(call)
  const copy = call.plan.sources.find(({ kind }) => kind === 'broadcast')
  await requireCurrentCopy(call.access.router, copy?.table)
  await requireLocalEffects(call)
  return wasSharded
}

async function executeUnsharded(
  call: RoutedCall,
  { request, isWrite }: UnshardedRoute,
): Promise<SqlResult> {
  const { access, plan } = call
  const wasSharded = await checkUnsharded(call)
  try {
    return await access.unsharded(
      request,
      isWrite || plan.locking.length > 0,
      isWrite && !wasSharded,
    )
  } catch (error) {
    const { tables, broadcast } = access.router.set
    const refused = guardError(error)
    const table = refused === error ? undefined : Object(refused).details.table
    // The dynamic SQL of a trigger can write a table that this process knows.
    throw !table || tables.has(table) || broadcast.includes(table) ? error : unlistedRefusal(table)
  }
}

/**
 * The map keeps the name of a table that has been dropped, so the other databases decide.
 * @returns whether a table has been sharded before. Its guard may still be there.
 */
async function requireNotSharded({ access: { router }, plan }: RoutedCall): Promise<boolean> {
  const { set } = router
  const others = [...set.shards.values()].filter(({ name }) => name !== set.defaultDatabase)
  if (others.length > 0) await router.refreshTables()
  let wasSharded = false
  for (const { kind, table, reference } of plan.sources) {
    const qualifier = reference.schema?.name
    const isElsewhere = qualifier !== undefined && !plan.schema.catalog.schemas.has(qualifier)
    const stored = kind === 'unsharded' && !isElsewhere ? router.storedTables(table) : []
    if (stored.length === 0) continue
    if (await anyExists(others, stored)) throw unlistedRefusal(table)
    wasSharded = true
  }
  return wasSharded
}
