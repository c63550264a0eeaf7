/**
 * A user-defined function, or a view that `views.ts` has not replaced, runs in one database, where it would see only some rows of a sharded table. So its
 * definition must not contain the name of one, nor dynamic SQL. It is read for each call, because it can be replaced.
 * A partition counts as a view of its table.
 */

import { partitionsSql } from '../../query/catalog-facts.ts'
import type { QueryCatalog } from '../../query/logical-catalog.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import { queryPrimaries, type RoutedCall, type TextRow, textRows } from '../call.ts'
import { literalSql } from '../schema.ts'
import { requireCurrentCopy } from '../stored-tables.ts'

export const definitionsSql: Record<'postgres' | 'mysql', Record<Kind, string>> = {
  postgres: {
    view: `SELECT pg_get_viewdef(oid) FROM pg_class WHERE relkind IN ('v', 'm') AND oid >= 16384 AND lower(relname) =`,
    function: `SELECT CASE WHEN lanname NOT IN ('sql', 'plpgsql') THEN NULL WHEN prosrc = '' THEN pg_get_functiondef(p.oid) ELSE prosrc END
      FROM pg_proc p JOIN pg_language l ON l.oid = prolang WHERE p.oid >= 16384 AND lower(proname) =`,
  },
  mysql: {
    view: 'SELECT view_definition FROM information_schema.views WHERE table_schema = DATABASE() AND LOWER(table_name) =',
    function:
      'SELECT routine_definition FROM information_schema.routines WHERE routine_schema = DATABASE() AND LOWER(routine_name) =',
  },
}

type Kind = 'view' | 'function'

/** Names that turned out not to be views. The catalog lacks a view that is new, or is only in the default database. */
const plainTables = new WeakMap<QueryCatalog, Set<string>>()
const plainTablesMax = 1_000

/** A definition that the role may not see is empty. */
async function readDefinitions(
  { access, plan }: RoutedCall,
  kind: Kind,
  name: string,
): Promise<TextRow> {
  const { catalog, isPostgres } = plan.schema
  const plain = plainTables.get(catalog) ?? new Set()
  if (kind === 'view' && plain.has(name)) return []
  const literal = (value: string) => literalSql(plan.schema, value)
  let text = `${definitionsSql[isPostgres ? 'postgres' : 'mysql'][kind]} ${literal(name.toLowerCase())}`
  if (isPostgres && kind === 'view') {
    const { tables, broadcast } = plan.schema.router.set
    const partitions = partitionsSql([...tables.keys(), ...broadcast].map(literal).join())
    text += ` UNION ALL SELECT root::text FROM (${partitions}) AS partitions WHERE relname = ${literal(name)}`
  }
  const request = { text, values: [] }
  const result = await (plan.unsharded
    ? access.unsharded(request, false)
    : queryPrimaries(access, 'any', () => request))
  const bodies = textRows(access, result).flat()
  if (bodies.length > 0) return bodies
  if (kind === 'function') return [null]
  if (plain.size < plainTablesMax) plainTables.set(catalog, plain.add(name))
  return []
}

/** @returns what the views and functions may do to the tables that are not sharded. */
export async function checkDefinitions(call: RoutedCall): Promise<'none' | 'read' | 'write'> {
  const { schema, sources, functions, targets } = call.plan
  const { catalog, router, isPostgres } = schema
  const { tables, logicalTables, broadcast } = router.set
  const pending = new Map<string, readonly [Kind, string]>()
  const add = (kind: Kind, name: string) => pending.set(`${kind} ${name}`, [kind, name])
  for (const { kind, table } of sources) if (kind === 'unsharded') add('view', table)
  for (const name of functions) add('function', name)
  const words = new Set<string>()
  const has = (name: string): boolean =>
    name
      .toLowerCase()
      .split(/\W+/)
      .every((word) => !word || words.has(word))
  const writes = () =>
    ['insert', 'update', 'delete', 'truncate', isPostgres ? 'merge' : 'replace'].some(has)
  let isWritten = false
  for (const [kind, name] of pending.values()) {
    const bodies = await readDefinitions(call, kind, name)
    if (bodies.length === 0) continue
    for (const word of bodies.join(' ').toLowerCase().split(/\W+/)) words.add(word)
    isWritten ||= writes() || [...targets.values()].some(({ table }) => table === name)
    const table = [...logicalTables.keys(), ...tables.keys(), ...(isWritten ? broadcast : [])].find(
      has,
    )
    if (table || has('execute') || has('call') || !bodies.every(Boolean)) {
      throw unsupportedSql(
        `The ${kind === 'view' && isPostgres ? 'view or partition' : kind} ${name} may use ${table ?? 'sharded tables'}, and would run in only one database`,
        'Name its tables in the statement itself, or use it in shard(key).transaction()',
      )
    }
    for (const inner of catalog.views) if (has(inner)) add('view', inner)
    for (const inner of catalog.userFunctions) if (has(inner)) add('function', inner)
  }
  const reads = has('table') || (has('from') && (has('select') || has('perform')))
  if (reads) await requireCurrentCopy(router, broadcast.find(has))
  if (writes()) return 'write'
  return reads ? 'read' : 'none'
}
