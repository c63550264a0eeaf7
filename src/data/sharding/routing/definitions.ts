/**
 * A view or a user-defined function runs in one database, where it would see only some rows of a sharded table. So its
 * definition must not contain the name of one, nor dynamic SQL. It is read for each call, because it can be replaced.
 */
import { unsupportedSql } from '../../sql/refusal.ts'
import { queryPrimaries, type RoutedCall, textRows } from './call.ts'
import { literalSql } from './schema.ts'

const definitionsSql = {
  postgres: (name: string) =>
    `SELECT pg_get_viewdef(oid) FROM pg_class WHERE lower(relname) = ${name} AND relkind IN ('v', 'm') UNION ALL
     SELECT CASE WHEN lanname NOT IN ('sql', 'plpgsql') THEN NULL WHEN prosrc = '' THEN pg_get_functiondef(p.oid) ELSE prosrc END
     FROM pg_proc p JOIN pg_language l ON l.oid = prolang WHERE lower(proname) = ${name} AND p.oid >= 16384`,
  mysql: (name: string) =>
    `SELECT view_definition FROM information_schema.views WHERE table_schema = DATABASE() AND LOWER(table_name) = ${name} UNION ALL
     SELECT routine_definition FROM information_schema.routines WHERE routine_schema = DATABASE() AND LOWER(routine_name) = ${name}`,
}

/** @returns what the views and functions may do to the tables that are not sharded. */
export async function checkDefinitions({
  access,
  plan,
}: RoutedCall): Promise<'none' | 'read' | 'write'> {
  const { catalog, router, isPostgres } = plan.schema
  const { tables, logicalTables, broadcast } = router.set
  const names = new Set([...plan.views, ...plan.functions].map((name) => name.toLowerCase()))
  const words = new Set<string>()
  const has = (word: string): boolean => words.has(word.toLowerCase())
  const writes = () =>
    ['insert', 'update', 'delete', 'merge', 'truncate'].some(has) || (has('replace') && !isPostgres)
  for (const name of names) {
    const text = definitionsSql[isPostgres ? 'postgres' : 'mysql'](literalSql(plan.schema, name))
    const request = { text, values: [] }
    const result = await (plan.unsharded
      ? access.unsharded(request, false)
      : queryPrimaries(access, 'any', () => request))
    const bodies = textRows(access, result).flat()
    for (const word of bodies.join(' ').toLowerCase().split(/\W+/)) words.add(word)
    const isWritten =
      writes() || [...plan.targets.values()].some(({ table }) => catalog.views.has(table))
    const table = [...logicalTables.keys(), ...tables.keys(), ...(isWritten ? broadcast : [])].find(
      has,
    )
    if (table || has('execute') || has('call') || !bodies[0] || !bodies.every(Boolean)) {
      throw unsupportedSql(
        `The view or function ${name} may use ${table ?? 'sharded tables'}, and would run in only one database`,
        'Put its SQL into the statement, or use it in shard(key).transaction()',
      )
    }
    for (const inner of [...catalog.views, ...catalog.userFunctions])
      if (inner.split(/\W+/).every((word) => !word || has(word))) names.add(inner.toLowerCase())
  }
  if (writes()) return 'write'
  const reads =
    plan.views.length > 0 || has('table') || (has('from') && (has('select') || has('perform')))
  return reads ? 'read' : 'none'
}
