/**
 * Routes one query or write of the pool. It gives what one database would give, or is refused before it changes anything.
 */

import { guardError } from '../guard/errors.ts'
import { anyExists } from '../map/table-checks.ts'
import type { ShardAccess } from '../pool/types.ts'
import { catalogOf } from '../query/query-catalog.ts'
import type { SqlRequest, SqlResult } from '../sql/pool/types.ts'
import { quotingModeRefusal, unsupportedSql } from '../sql/refusal.ts'
import { loadParser } from '../sql/syntax/parser.ts'
import { descendants } from '../sql/syntax/walk.ts'
import { matchesOf, requireNoRelevance } from './analysis/relevance.ts'
import type { RoutedCall } from './call.ts'
import { checkDefinitions } from './definitions.ts'
import { withIntegerTypes } from './integer-types.ts'
import { executeLookup } from './lookup.ts'
import { hasUnion, namesOf, rewritten } from './physical.ts'
import { type Plan, planOf } from './plan.ts'
import { executeRead } from './read.ts'
import { requireNoSequence } from './sequences.ts'
import { requireCurrentCopy, unlistedRefusal } from './stored-tables.ts'
import { requireLocalEffects } from './unsharded-writes.ts'
import { shardKeysOf } from './values.ts'
import { executeCompound } from './writes/compound.ts'
import { executeInsert } from './writes/insert.ts'
import { executeLocking } from './writes/locking.ts'
import { executeUpdateOrDelete } from './writes/update.ts'

export async function executeStatement(
  access: ShardAccess,
  statement: Plan['statement'],
  request: SqlRequest,
): Promise<SqlResult> {
  const plan = await loadPlan(access, statement)
  const [mode] = plan.schema.catalog.quotingModes
  if (mode) throw quotingModeRefusal(mode)
  async function run(part: SqlRequest): Promise<SqlResult> {
    const [parsed] = (await loadParser(plan.schema.isPostgres ? 'postgres' : 'mysql'))(part.text)
    const { keys, holdsConnections } = access
    const onPrimaries = { ...access, keys, holdsConnections, read: access.readPrimary }
    return executeStatement(onPrimaries, parsed as Plan['statement'], part)
  }
  const call = { access, plan, request, run }
  const hidden = plan.unsharded || plan.functions[0] ? await checkDefinitions(call) : 'none'
  if (plan.unsharded || hidden !== 'none') return executeUnsharded(call, hidden === 'write')
  if (plan.hasRowAddress) requireOneTable(call)
  if (plan.sequenceCalls[0] && plan.sharded[0]) requireNoSequence(plan)
  requireComparableScores(call)
  const changes = plan.targets.size > 0 || plan.locking.length > 0
  if (plan.sharded.length > 0) return withIntegerTypes(call, changes ? executeFenced : executePlain)
  if (plan.sources.some(({ kind }) => kind === 'broadcast'))
    return changes ? access.broadcast(asWritten(call)) : executeRead(call)
  if (changes) return executeUnsharded(call, true)
  return plan.sequenceCalls[0] ? access.unsharded(request, false) : access.tableless(request)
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

function requireOneTable({ plan, request: { values } }: RoutedCall): void {
  const keys = shardKeysOf(plan.schema, plan.sharded, values)
  if (keys === undefined || keys.length > 1 || hasUnion(namesOf(plan, values)))
    throw unsupportedSql('ctid identifies a row only in one physical table', 'Use the primary key')
}

function requireComparableScores({ plan, request: { values } }: RoutedCall): void {
  for (const { call, table } of matchesOf(plan)) {
    const keys = shardKeysOf(plan.schema, plan.sharded, values)
    if (keys === undefined || keys.length > 1 || (table && namesOf(plan, values).get(table)?.[1]))
      requireNoRelevance(plan, call)
  }
}

const executePlain = (call: RoutedCall) => executeLookup(call) ?? executeRead(call)

const asWritten = ({ plan, request }: RoutedCall): SqlRequest =>
  rewritten(plan, request, { names: new Map(), values: request.values })

const separately = 'Use a statement for each, and pass the values from one to the other'

async function executeUnsharded(call: RoutedCall, isWrite: boolean): Promise<SqlResult> {
  const { access, plan } = call
  const { unsharded, statement } = plan
  const other =
    plan.sharded[0]?.source ?? [...plan.targets.values()].find(({ kind }) => kind === 'broadcast')
  if (other === undefined) {
    const wasSharded = await requireNotSharded(call)
    await requireCurrentCopy(
      access.router,
      plan.sources.find(({ kind }) => kind === 'broadcast')?.table,
    )
    await requireLocalEffects(call)
    const writes = isWrite || plan.targets.size > 0
    return access
      .unsharded(asWritten(call), writes || plan.locking.length > 0, writes && !wasSharded)
      .catch((error: unknown) => {
        const { tables, broadcast } = access.router.set
        const refused = guardError(error)
        const table = refused === error ? undefined : Object(refused).details.table
        // The dynamic SQL of a trigger can write a table that this process knows.
        throw !table || tables.has(table) || broadcast.includes(table)
          ? error
          : unlistedRefusal(table)
      })
  }
  const name = unsharded && statement.text.slice(unsharded.reference.start, unsharded.reference.end)
  // A misspelled table gets the database's own error.
  if (name) await access.unsharded({ text: `SELECT 1 FROM ${name} WHERE 1 = 0`, values: [] }, false)
  throw unsupportedSql(
    `The statement combines the ${other.kind} table ${other.table} with ${name ?? `a table in ${plan.functions[0]}()`}, which is in only one database`,
    `${separately}, or list that table in "tables" or "broadcast"`,
  )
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

function executeFenced(call: RoutedCall): Promise<SqlResult> {
  const { targets, sharded, statement } = call.plan
  const { tree } = statement
  for (const { kind, table } of targets.values()) {
    if (kind !== 'sharded')
      throw unsupportedSql(
        `A write to the ${kind} table ${table} cannot use the sharded table ${sharded[0]?.table}`,
        separately,
      )
  }
  if (targets.size === 0) return executeLocking(call)
  if (targets.size > 1 || !('table' in tree)) return executeCompound(call)
  return tree.kind === 'insert' ? executeInsert(call, tree) : executeUpdateOrDelete(call, tree)
}
