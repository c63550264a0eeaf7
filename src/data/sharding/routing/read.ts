/**
 * Plain reads of sharded and broadcast tables. One of at most one key runs as it is written, and others go to the merger.
 */
import type { SqlResult } from '../../sql/pool/types.ts'
import type { ParsedStatement, Query } from '../../sql/syntax/tree.ts'
import { executeMerged } from '../merge/execute.ts'
import type { ReadRoute, ReadTarget } from '../pool/types.ts'
import { catalogOf } from '../query/query-catalog.ts'
import type { RoutedCall } from './call.ts'
import { hasUnion, namesOf, rewritten, tableEdits } from './physical.ts'
import { type Plan, planOf } from './plan.ts'
import { shardKeysOf } from './values.ts'

/** Over several physical tables, `*` shows a column that another process added within this time. */
const starFreshMs = 1_000

export function executeRead({ access, plan, request }: RoutedCall): Promise<SqlResult> {
  const { values } = request
  const { router, client } = access
  const keys = shardKeysOf(plan.schema, plan.sharded, values)
  if (keys === undefined || keys.length > 1)
    return executeMerged(
      access,
      plan.statement as ParsedStatement<Query>,
      request,
      readRoute(plan, values),
    )
  const names = namesOf(plan, values)
  return access.read(keys.length > 0 ? keys : 'any', async (targets) => {
    const current =
      !plan.columns && hasUnion(names)
        ? planOf(router, await catalogOf(router).current(targets, starFreshMs), plan.statement)
        : plan
    const physical = rewritten(current, request, { names, values })
    return (targets[0] as ReadTarget).use((connection) => client.send(connection, physical))
  })
}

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
