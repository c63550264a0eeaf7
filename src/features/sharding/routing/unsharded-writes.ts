/**
 * A write to an unsharded table runs in the default database alone, and so do its foreign key actions and triggers. It is refused
 * if they would need the other databases.
 */

import { readObjects } from '../check/catalog/catalog.ts'
import { schemaGraph } from '../check/code/walk.ts'
import { spreadTablesOf } from '../check/code-findings.ts'
import type { Row } from '../database/dialects.ts'
import type { QueryCatalog } from '../query/logical-catalog.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { RoutedCall } from './call.ts'

const checkedTables = new WeakMap<QueryCatalog, Set<string>>()
const checkedTablesMax = 1_000

/** Reads through the caller's connection, because a small pool may have no other. Dynamic SQL is left to the guard. */
async function findTableOfTriggers(
  { access, plan: { schema } }: RoutedCall,
  table: string,
): Promise<string | undefined> {
  const { set } = schema.router
  // One database has all rows. `check()` reports the trigger before a second is added.
  if (set.shards.size === 1) return undefined
  const steps = readObjects(set, schema.isPostgres ? 'postgres' : 'mysql')
  let step = steps.next()
  while (!step.done) {
    const result = await access.unsharded({ text: step.value.text, values: [] }, false)
    step = steps.next({ rows: access.client.rowsOf(result) as Row[], changed: 0 })
  }
  const { attached, reach, resolve } = schemaGraph(step.value, set)
  const { label } = resolve([table])
  return attached
    .filter(([{ kind }, owner]) => owner.label === label && (kind === 'trigger' || kind === 'rule'))
    .flatMap(([code]) => spreadTablesOf(reach(code)))
    .at(0)
}

export async function requireLocalEffects(call: RoutedCall): Promise<void> {
  const { schema, targets } = call.plan
  const { catalog } = schema
  const checked = checkedTables.get(catalog) ?? new Set()
  for (const { table } of targets.values()) {
    if (checked.has(table)) continue
    const child = catalog.foreignKeys.find(({ parent }) => parent === table)?.table
    if (child)
      throw unsupportedSql(
        `A foreign key of ${child} refers to ${table}, which is written in only one database`,
        `List ${table} in "broadcast", or drop that foreign key`,
      )
    const other = await findTableOfTriggers(call, table)
    if (other)
      throw unsupportedSql(
        `A trigger on ${table} uses ${other}, and would run in only one database`,
        'Drop the trigger, and send its statements from the application',
      )
    if (checked.size < checkedTablesMax) checkedTables.set(catalog, checked.add(table))
  }
}
