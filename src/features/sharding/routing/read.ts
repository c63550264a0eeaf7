/**
 * Plain reads of sharded and broadcast tables. One of at most one key runs in one database, and others go to the merger.
 *
 *     SELECT * FROM orders WHERE user_id = 7
 *       → SELECT * FROM orders_1 AS orders WHERE user_id = 7, with table shards, and otherwise unchanged
 */

import { executeMerged } from '../merge/execute.ts'
import { byDatabase } from '../merge/partitions.ts'
import { type MergePlan, planMerge } from '../merge/plan.ts'
import { rewriteQuery } from '../merge/rewrites.ts'
import { scopesOf } from '../merge/scopes.ts'
import type { ReadRoute, ReadTarget, ShardAccess } from '../pool/types.ts'
import { isBeyondMerge } from '../query/merging/gather.ts'
import { withCatalog } from '../query/query-catalog.ts'
import type { SqlResult } from '../sql/pool/types.ts'
import type { ParsedStatement, Query } from '../sql/syntax/tree.ts'
import { matchesOf } from './analysis/relevance.ts'
import type { BoundStatement } from './call.ts'
import { hasUnion, type Names, namesOf, rewritten, tableEdits } from './physical.ts'
import { type Plan, planOf, planOfText } from './plan.ts'
import { type Keys, shardKeysOf } from './values.ts'

/** One statement in one database. Without a key, any database can answer. */
export interface SingleRoute extends BoundStatement {
  readonly kind: 'read'
  readonly keys: Keys
  readonly names: Names
}

/** The statement can be a rewritten one. */
export interface MergeRoute extends BoundStatement {
  readonly kind: 'merge'
  readonly tables: ReadRoute
  readonly merge: MergePlan
  /** For the physical tables of one key: a union of them, if they have too many rows to merge. */
  readonly fallback?: SingleRoute
}

export type SelectRoute = SingleRoute | MergeRoute

/** The types of MySQL that a union reports as others, so that a client converts their values differently. */
const changedByUnions =
  /^(tinyint\(1\)|enum|set|bit|year|longtext|geom|point|linestring|polygon|multi|vector)|zerofill/

export function routeRead(bound: BoundStatement): SelectRoute {
  const { plan, request } = bound
  const keys = shardKeysOf(plan.schema, plan.sharded, request.values)
  if (keys === undefined || keys.length > 1) return routeMerge(rewriteForMerge(bound))
  const names = namesOf(plan, request.values)
  const single: SingleRoute = { kind: 'read', plan, request, keys, names }
  if (plan.schema.isPostgres || !hasUnion(names) || !isHarmedByUnion(plan, names)) return single
  try {
    return { ...routeMerge(bound), fallback: single }
  } catch (error) {
    if (isBeyondMerge(error)) return single
    throw error
  }
}

const unitedTables = (names: Names): string[] =>
  [...names].flatMap(([{ name }, physical]) => (physical.length > 1 ? [name.name] : []))

function isHarmedByUnion(plan: Plan, names: Names): boolean {
  const { catalog, fold } = plan.schema
  const columns = unitedTables(names).flatMap((table) => catalog.tables.get(table) ?? [])
  const read = columns.filter(({ name }) => plan.columns?.has(fold(name)) !== false)
  return read.some(({ type }) => changedByUnions.test(type)) || matchesOf(plan).length > 0
}

function rewriteForMerge(bound: BoundStatement): BoundStatement {
  const { plan, request } = bound
  const statement = plan.statement as ParsedStatement<Query>
  const scopes = scopesOf(plan)
  const next = rewriteQuery({ statement, scopes, values: request.values })
  if (next === undefined) return bound
  return rewriteForMerge({
    plan: planOfText(plan.schema, next.text),
    request: { ...request, ...next },
  })
}

function routeMerge({ plan, request }: BoundStatement): MergeRoute {
  const { router, catalog } = plan.schema
  const tree = plan.statement.tree as Query
  const tables = readRoute(plan, request.values)
  const merge = planMerge(tree, request.values, tables.scopes, byDatabase(router, catalog, tables))
  return { kind: 'merge', plan, request, tables, merge }
}

export function executeSelect(access: ShardAccess, route: SelectRoute): Promise<SqlResult> {
  if (route.kind === 'read') return executeSingle(access, route)
  const { plan, request, tables, merge, fallback } = route
  const statement = plan.statement as ParsedStatement<Query>
  const merged = executeMerged(access, statement, request, tables, merge)
  if (fallback === undefined) return merged
  return merged.catch((error: unknown) =>
    isBeyondMerge(error) ? executeSingle(access, fallback) : Promise.reject(error),
  )
}

function executeSingle(access: ShardAccess, route: SingleRoute): Promise<SqlResult> {
  const { plan, request, keys, names } = route
  const { router, client } = access
  const scope = keys.length > 0 ? keys : 'any'
  function send(targets: readonly ReadTarget[], current = plan): Promise<SqlResult> {
    const physical = rewritten(current, request, { names, values: request.values })
    return (targets[0] as ReadTarget).use((connection) => client.send(connection, physical))
  }
  if (!hasUnion(names)) return access.read(scope, send)
  // A union spells out `*`, so it depends on a current catalog.
  const starred = plan.columns ? [] : unitedTables(names)
  return access.read(scope, (targets) =>
    withCatalog(router, targets, starred, (catalog) =>
      send(targets, planOf(router, catalog, plan.statement)),
    ),
  )
}

function readRoute(plan: Plan, values: readonly unknown[]): ReadRoute {
  const { schema, sharded, statement } = plan
  const all = namesOf(plan, values)
  return {
    scope: shardKeysOf(schema, sharded, values) ?? 'all',
    tables: new Map([...all].map(([reference, names]) => [reference, { names }])),
    catalog: schema.catalog,
    scopes: scopesOf(plan),
    withCatalog: (catalog) => readRoute(planOf(schema.router, catalog, statement), values),
    edits(view, chosen) {
      const names = new Map(all)
      for (const [reference, name] of chosen ?? []) names.set(reference, [name])
      return tableEdits(plan, { names, values, view })
    },
  }
}
