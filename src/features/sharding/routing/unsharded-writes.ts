/**
 * A write to an unsharded table runs in the default database alone, and so do its foreign key actions and triggers. It is refused
 * if they would need the other databases.
 */

import { spreadTablesOf } from '../check/code-findings.ts'
import type { QueryCatalog } from '../query/logical-catalog.ts'
import type { Send } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { RoutedCall } from './call.ts'
import { readSchemaGraph } from './definitions/hidden-use.ts'

const checkedTables = new WeakMap<QueryCatalog, Set<string>>()
const checkedTablesMax = 1_000

/** Dynamic SQL is left to the guard. */
async function findTableOfTriggers(call: RoutedCall, table: string): Promise<string | undefined> {
  // One database has all rows. `check()` reports the trigger before a second is added.
  if (call.plan.schema.router.set.shards.size === 1) return undefined
  const send: Send = (request) => call.access.unsharded(request, false)
  const { attached, reach, resolve } = await readSchemaGraph(call, send)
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
