/**
 * Plain reads of sharded and broadcast tables. One of at most one key runs as it is written, and others go to the merger.
 */
import type { SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { ParsedStatement, Query, TableReference } from '../../sql/syntax/tree.ts'
import { executeMerged } from '../merge/execute.ts'
import type { ReadRoute, ReadTarget, RoutedTable } from '../pool/types.ts'
import { catalogOf } from '../query/query-catalog.ts'
import { baseOf } from './analysis/model.ts'
import type { RoutedCall } from './call.ts'
import { hasUnion, namesOf, rewritten, tableEdits } from './physical.ts'
import { followsKey, followsTable, groupsOf, type Plan, planOf } from './plan.ts'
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

const groups = new WeakMap<Plan, readonly [number[], number[]]>()

export function readRoute(plan: Plan, values: readonly unknown[]): ReadRoute {
  const { schema, sharded, terms } = plan
  const [keyGroups, tableGroups] = groups.get(plan) ?? [
    groupsOf(plan, followsKey),
    groupsOf(plan, followsTable),
  ]
  groups.set(plan, [keyGroups, tableGroups])
  const all = namesOf(plan, values)
  const tables = new Map<TableReference, RoutedTable>()
  for (const [at, { reference, table }] of sharded.entries()) {
    const [keyGroup = at, tableGroup = at] = [keyGroups[at], tableGroups[at]]
    const routed = tables.get(reference) ?? {
      names: all.get(reference) ?? [],
      keyGroup,
      tableGroup,
    }
    if (routed.keyGroup !== keyGroup || (routed.names[1] && routed.tableGroup !== tableGroup)) {
      throw unsupportedSql(
        `A common table expression that reads ${table} is used several times, with rows of different shards`,
        'Name one shard key in it, or use separate queries',
      )
    }
    tables.set(reference, routed)
  }
  return {
    scope: shardKeysOf(schema, sharded, values) ?? 'all',
    tables,
    keyPosition(expression) {
      const term = terms.get(expression)
      const { source, name = '' } = term ? baseOf(term) : {}
      const at = source?.kind === 'sharded' ? schema.shardKey(source.table).indexOf(name) : -1
      return at < 0 ? undefined : at
    },
    edits(view, chosen) {
      const names = new Map(all)
      for (const [reference, name] of chosen ?? []) names.set(reference, [name])
      return tableEdits(plan, { names, values, view, isMerged: true })
    },
  }
}
