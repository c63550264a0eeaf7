/**
 * Plain reads of sharded and broadcast tables. One of at most one key runs as it is written, and others go to the merger.
 */

import { executeMerged, scopesOf } from '../merge/execute.ts'
import { rewriteQuery } from '../merge/rewrites.ts'
import type { ReadRoute, ReadTarget } from '../pool/types.ts'
import { isBeyondMerge } from '../query/merging/gather.ts'
import { withCatalog } from '../query/query-catalog.ts'
import type { SqlResult } from '../sql/pool/types.ts'
import { loadParser } from '../sql/syntax/parser.ts'
import type { ParsedStatement, Query } from '../sql/syntax/tree.ts'
import { matchesOf } from './analysis/relevance.ts'
import type { RoutedCall } from './call.ts'
import { hasUnion, namesOf, rewritten, tableEdits } from './physical.ts'
import { type Plan, planOf } from './plan.ts'
import { shardKeysOf } from './values.ts'

/** The types of MySQL that a union reports as others, so that a client converts their values differently. */
const changedByUnions =
  /^(tinyint\(1\)|enum|set|bit|year|longtext|geom|point|linestring|polygon|multi|vector)|zerofill/

export function executeRead(call: RoutedCall): Promise<SqlResult> {
  const { access, plan, request } = call
  const { values } = request
  const { router, client } = access
  const keys = shardKeysOf(plan.schema, plan.sharded, values)
  if (keys === undefined || keys.length > 1) return rewriteAndMerge(call)
  const names = namesOf(plan, values)
  const scope = keys.length > 0 ? keys : 'any'
  function send(targets: readonly ReadTarget[], current = plan): Promise<SqlResult> {
    const physical = rewritten(current, request, { names, values })
    return (targets[0] as ReadTarget).use((connection) => client.send(connection, physical))
  }
  if (!hasUnion(names)) return access.read(scope, send)
  const tables = [...names].flatMap(([{ name }, physical]) => (physical[1] ? [name.name] : []))
  const readUnions = () =>
    access.read(scope, (targets) =>
      withCatalog(router, targets, plan.columns ? [] : tables, (catalog) =>
        send(targets, planOf(router, catalog, plan.statement)),
      ),
    )
  const changesTypes = (table: string) =>
    plan.schema.catalog.tables
      .get(table)
      ?.some(
        ({ name, type }) =>
          changedByUnions.test(type) && plan.columns?.has(plan.schema.fold(name)) !== false,
      )
  if (plan.schema.isPostgres || !(tables.some(changesTypes) || matchesOf(plan)[0]))
    return readUnions()
  return merge(call).catch((error: unknown) =>
    isBeyondMerge(error) ? readUnions() : Promise.reject(error),
  )
}

async function rewriteAndMerge(call: RoutedCall): Promise<SqlResult> {
  const { router, catalog, isPostgres } = call.plan.schema
  const statement = call.plan.statement as ParsedStatement<Query>
  const scopes = scopesOf(statement.tree, catalog, isPostgres)
  const next = rewriteQuery({ statement, scopes, values: call.request.values })
  if (next === undefined) return merge(call)
  const [parsed] = (await loadParser(isPostgres ? 'postgres' : 'mysql'))(next.text)
  const plan = planOf(router, catalog, parsed as Plan['statement'])
  return rewriteAndMerge({ ...call, plan, request: { ...call.request, ...next } })
}

const merge = ({ access, plan, request }: RoutedCall): Promise<SqlResult> =>
  executeMerged(
    access,
    plan.statement as ParsedStatement<Query>,
    request,
    readRoute(plan, request.values),
  )

function readRoute(plan: Plan, values: readonly unknown[]): ReadRoute {
  const { schema, sharded, statement } = plan
  const all = namesOf(plan, values)
  return {
    scope: shardKeysOf(schema, sharded, values) ?? 'all',
    tables: new Map([...all].map(([reference, names]) => [reference, { names }])),
    catalog: schema.catalog,
    withCatalog: (catalog) => readRoute(planOf(schema.router, catalog, statement), values),
    edits(view, chosen) {
      const names = new Map(all)
      for (const [reference, name] of chosen ?? []) names.set(reference, [name])
      return tableEdits(plan, { names, values, view })
    },
  }
}
