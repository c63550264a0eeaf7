/**
 * Turns a route into plain data. The SQL comes from the functions that execution calls, and the databases from the router's map.
 */
import { isHeld } from '../../database/ownership.ts'
import type { ShardView } from '../../map/router.ts'
import { getShard } from '../../map/shard-map.ts'
import { describeKey } from '../../pool/access/fence.ts'
import { acrossShardsRefusal } from '../../pool/errors.ts'
import type { ReadScope } from '../../pool/types.ts'
import { isBeyondMerge } from '../../query/merging/gather.ts'
import type { SqlRequest } from '../../sql/pool/types.ts'
import type { BoundStatement } from '../call.ts'
import { rewritten } from '../physical.ts'
import type { Plan } from '../plan.ts'
import type { SelectRoute } from '../read.ts'
import { type Route, unshardedName } from '../route.ts'
import { type Keys, shardKeysOf } from '../values.ts'
import { probeSql, repeatableIds, targetOf } from '../writes/find-keys.ts'
import { batchesOf, batchSql } from '../writes/insert.ts'
import { inLockOrder, lockSql } from '../writes/locking.ts'
import type { Check, FencedRoute, KeyedRoute } from '../writes/routes.ts'
import { globalArbiters } from '../writes/unique/conflicts.ts'
import { labelOf } from '../writes/unique/duplicates.ts'
import { indexesToCheck } from '../writes/unique/indexes.ts'
import { changesOfKeys, primaryKeyKinds } from '../writes/update.ts'
import { mergeSteps, planned } from './merge-steps.ts'
import type { PlannedStatement, PlanStep, StatementPlan } from './types.ts'

/** The databases that the description needs. `undefined` if it is the default one. */
export function scopeOf(route: Route): ReadScope | undefined {
  if (route.kind === 'row') return scopeOf(route.read)
  if (route.kind === 'merge') return route.tables.scope
  if ('keys' in route) return route.keys
  if (route.kind === 'broadcast') return 'any'
  return route.kind === 'find keys' ? 'all' : undefined
}

/**
 * @param views the databases of the route's scope. One that has no key stands for any.
 * @param isAtomic whether a write may have several keys.
 */
export function describeRoute(
  bound: BoundStatement,
  route: Route,
  views: readonly ShardView[],
  isAtomic: boolean,
): StatementPlan {
  const { plan } = bound
  const { set } = plan.schema.router
  const sorted = views.toSorted((one, other) => (one.shard.name < other.shard.name ? -1 : 1))
  function direct(kind: StatementPlan['kind'], reason: string, request: SqlRequest): StatementPlan {
    const { name } = getShard(set, set.defaultDatabase ?? [...set.shards.keys()][0])
    return { kind, keys: [], databases: [name], reason, steps: [runStep(name, request)] }
  }
  switch (route.kind) {
    case 'read':
    case 'merge':
      return describeSelect(plan, route, sorted)
    case 'row': {
      const read = describeSelect(plan, route.read, sorted)
      const check = step('check-unique', 'Fails if two rows have this primary key.')
      return { ...read, steps: [...read.steps, check] }
    }
    case 'tableless':
      return direct(
        'tableless',
        'It uses no table of yours, so any database can answer.',
        route.request,
      )
    case 'sequence':
      return direct('unsharded', 'Sequences are in the default database.', route.request)
    case 'unsharded': {
      const name = unshardedName(plan) ?? 'A table that it uses'
      return direct(
        'unsharded',
        `${name} is not sharded, so it is in the default database.`,
        route.request,
      )
    }
    case 'broadcast': {
      const databases = ownersOf(plan)
      const copy = step('copy', 'Repeats the changes in the other databases.')
      const steps = [runStep(views[0]?.shard.name ?? '', route.request), copy]
      const reason = 'Every database has a copy of a broadcast table.'
      return { kind: 'broadcast', keys: [], databases, reason, steps }
    }
    default:
      return describeFenced(bound, route, sorted, isAtomic)
  }
}

const step = (
  kind: PlanStep['kind'],
  description: string,
  statements: readonly PlannedStatement[] = [],
): PlanStep => ({ kind, description, statements })

const runStep = (database: string, request: SqlRequest): PlanStep =>
  step('run', 'Runs the statement.', [planned(database, request)])

function ownersOf({ schema: { router } }: Plan): string[] {
  return [...new Set(router.allBuckets().map((bucket) => router.owners[bucket] ?? ''))].sort()
}

const shownKeys = (keys: Keys): (string | string[])[] =>
  keys.map((key) => (key.length === 1 ? String(key[0]) : key.map(String)))

const shardedNames = ({ sharded }: Plan): string =>
  [...new Set(sharded.map(({ table }) => table))].join(', ')

function keysReason(plan: Plan, keys: Keys): string {
  if (plan.sharded.length === 0)
    return 'It reads only broadcast tables, so any database can answer.'
  if (keys.length === 0) return 'No shard key can meet its conditions, so any database can answer.'
  const count = keys.length === 1 ? 'one shard key' : `${keys.length} shard keys`
  return `It confines ${shardedNames(plan)} to ${count}.`
}

function openReason({ plan, request }: BoundStatement): string {
  const { schema, sharded } = plan
  const open = sharded.find((use) => !shardKeysOf(schema, [use], request.values))
  const table = (open ?? sharded[0])?.table ?? ''
  return `No condition gives the values of ${schema
    .shardKey(table)
    .map((name) => `${table}.${name}`)
    .join(', ')}.`
}

/** @param resolved has the tables of any views that stay in the route's statement. */
function describeSelect(
  resolved: Plan,
  route: SelectRoute,
  views: readonly ShardView[],
): StatementPlan {
  const { plan, request } = route
  const databases = views.map(({ shard }) => shard.name)
  if (route.kind === 'read') {
    const physical = rewritten(plan, request, { names: route.names, values: request.values })
    const steps = [runStep(databases[0] ?? '', physical)]
    const reason = keysReason(resolved, route.keys)
    return { kind: 'read', keys: shownKeys(route.keys), databases, reason, steps }
  }
  const { scope } = route.tables
  const keys = typeof scope === 'string' ? 'all' : shownKeys(scope)
  const reason = typeof scope === 'string' ? openReason(route) : keysReason(plan, scope)
  try {
    return { kind: 'merge', keys, databases, reason, steps: mergeSteps(route, views) }
  } catch (error) {
    if (route.fallback && isBeyondMerge(error)) return describeSelect(plan, route.fallback, views)
    throw error
  }
}

function describeFenced(
  bound: BoundStatement,
  route: FencedRoute,
  views: readonly ShardView[],
  isAtomic: boolean,
): StatementPlan {
  const { plan } = bound
  function late(reason: string, first: PlanStep): StatementPlan {
    const steps = [first, step('run', 'Plans and runs the statement under those keys.')]
    return { kind: 'write', keys: 'unknown', databases: ownersOf(plan), reason, steps }
  }
  if (route.kind === 'find keys') {
    const probes = views.map((view) =>
      planned(view.shard.name, probeSql(bound, route, view, isAtomic)),
    )
    const description = 'Asks each database for the shard keys of the matching rows.'
    return late(openReason(bound), step('find-keys', description, probes))
  }
  if (!('checks' in route)) {
    return route.kind === 'compute keys'
      ? late(
          'A key of a new row is not a plain value.',
          step('compute-keys', 'Lets a database compute the keys.'),
        )
      : late(
          'The query does not fix the keys of the new rows.',
          step('select-rows', 'Runs the query of the INSERT as a read.'),
        )
  }
  const [first, second] = route.keys.map(describeKey)
  if (first && second && !isAtomic) throw acrossShardsRefusal(first, second)
  const { bucketOf } = plan.schema.router
  const targets = views.map(({ shard: { name }, buckets }) => ({
    name,
    keys: route.keys.filter((key) => isHeld(buckets.get(bucketOf(key)))),
  }))
  const databases = targets.map(({ name }) => name)
  const checks = route.checks.flatMap((check) => checkSteps(plan, check))
  const runs =
    route.kind === 'write'
      ? [runStep(databases[0] ?? '', route.request)]
      : splitSteps(bound, route, targets)
  const reason = keysReason(plan, route.keys)
  return {
    kind: 'write',
    keys: shownKeys(route.keys),
    databases,
    reason,
    steps: [...checks, ...runs],
  }
}

/** Empty for a check that sends no query to another shard. */
function checkSteps(plan: Plan, check: Check): PlanStep[] {
  const lookFor = (what: string, columns: string) =>
    step('check-unique', `Looks in other shards for ${what} (${columns}).`)
  if (check.kind === 'new rows') return []
  if (check.kind === 'conflicts')
    return globalArbiters(plan, check.insert).map((index) =>
      lookFor('a conflict on', labelOf(index)),
    )
  if (check.kind === 'distinct ids') {
    const lookup = repeatableIds(plan, check.tree, check.use, check.naming)
    return lookup ? [lookFor('a second row with the primary key', lookup.primaryKey.join())] : []
  }
  const write = check.kind === 'unique update' ? check.tree : check.insert
  const { fold } = plan.schema
  const isWritten = (column: string) =>
    write.kind === 'insert' ||
    write.assignments.some(({ columns }) =>
      columns.some(({ path }) => fold(path.at(-1)?.name ?? '') === fold(column)),
    )
  return indexesToCheck({ plan, access: { isAutocommit: true } }, targetOf(plan, write).table)
    .filter(({ inputs }) => inputs.some(({ name }) => isWritten(name)))
    .map((index) => lookFor('the new values of', labelOf(index)))
}

function splitSteps(
  bound: BoundStatement,
  route: Exclude<KeyedRoute, { kind: 'write' }>,
  targets: readonly { readonly name: string; readonly keys: Keys }[],
): PlanStep[] {
  const run = (statements: readonly PlannedStatement[]) =>
    step('run', 'Runs one statement after another, in one transaction.', statements)
  if (route.kind === 'split insert') {
    const batches = batchesOf(route, targets)
    return [
      run(
        batches.map(({ target, table, rows }) =>
          planned(target.name, batchSql(bound, route, table, rows)),
        ),
      ),
    ]
  }
  if (route.kind === 'split lock') {
    const ordered = inLockOrder(route, targets)
    return [run(ordered.map(({ name, keys }) => planned(name, lockSql(bound, route, keys))))]
  }
  const changes = targets.map(({ name, keys }) =>
    changesOfKeys(bound, route, keys)?.map((request) => planned(name, request)),
  )
  if (changes.every((statements) => statements !== undefined)) return [run(changes.flat())]
  primaryKeyKinds(bound.plan, targetOf(bound.plan, route.tree))
  return [
    step('select-rows', 'Locks the matching rows of all physical tables in one query.'),
    step('run', 'Changes those rows by their primary keys.'),
  ]
}
