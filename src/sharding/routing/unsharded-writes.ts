/**
 * A write to an unsharded table runs in the default database alone, and so do its foreign key actions and triggers. It is refused
 * if they would need the other databases.
 */

import type { QueryCatalog } from '../query/logical-catalog.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import { type RoutedCall, textRows } from './call.ts'
import { definitionsSql } from './definitions.ts'
import { literalSql } from './schema.ts'

const triggersSql = {
  postgres: `SELECT prosrc FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid JOIN pg_proc p ON p.oid = tgfoid
    WHERE NOT tgisinternal AND tgenabled IN ('O', 'A') AND pg_table_is_visible(c.oid) AND lower(relname) =`,
  mysql: `SELECT action_statement FROM information_schema.triggers
    WHERE event_object_schema = DATABASE() AND LOWER(event_object_table) =`,
}

const textsAndComments = /'[^']*'|\/\*.*?\*\/|--[^\n]*/gs
const tableUses =
  /\b(?:(into|update|truncate|delete\s+from)|from|join)\s+(?:(?:only|table|ignore)\s+)?(?:["`]?\w+["`]?\.)?["`]?(\w+)/g

const checkedTables = new WeakMap<QueryCatalog, Set<string>>()
const checkedTablesMax = 1_000

/** Follows the functions that a trigger calls, and the triggers of the tables that it writes. Dynamic SQL is not examined. */
async function findTableOfTriggers(
  { access, plan: { schema } }: RoutedCall,
  table: string,
): Promise<string | undefined> {
  const { logicalTables, tables, broadcast } = schema.router.set
  const engine = schema.isPostgres ? 'postgres' : 'mysql'
  const query = (select: string, name: string) => `${select} ${literalSql(schema, name)}`
  const queries = new Set([query(triggersSql[engine], table.toLowerCase())])
  for (const text of queries) {
    const bodies = textRows(access, await access.unsharded({ text, values: [] }, false)).flat()
    const code = bodies.map((body) => body?.replace(textsAndComments, ' ').toLowerCase()).join(';')
    for (const [, write, name = ''] of code.matchAll(tableUses)) {
      const shared = [...logicalTables.keys(), ...tables.keys(), ...(write ? broadcast : [])]
      const found = shared.find((one) => one.toLowerCase() === name)
      if (found) return found
      if (write) queries.add(query(triggersSql[engine], name))
    }
    for (const [, name = ''] of code.matchAll(/(\w+)["`]?\s*\(/g))
      if (schema.catalog.userFunctions.has(name))
        queries.add(query(definitionsSql[engine].function, name))
  }
  return undefined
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
