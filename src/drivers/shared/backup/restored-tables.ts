/**
 * Changes to the record table of a restored copy. It is reached without a store, so the statements have literals.
 */
import type { CounterSkip, RestoredTables } from '../../../core/ports/data/backup-engine.ts'
import { scopeOf } from '../names.ts'

export type CopyConnection = Pick<RestoredTables, 'has' | 'run'> & {
  /** The first column of each row, as text. */
  column(sql: string): Promise<readonly string[]>
}

const literal = (text: string): string => `'${text.replaceAll("'", "''")}'`

/** The inverse of `scopeOf`. */
function namespaceOf(scope: string): string | undefined {
  const [prefix, length] = /^(\d+):/.exec(scope) ?? []
  return prefix && scope.slice(prefix.length, prefix.length + Number(length))
}

/** @param table has the columns `space`, `key`, `version` and `value`. */
export async function skipCounters(
  copy: CopyConnection,
  table: string,
  { space, key, by, namespace }: CounterSkip,
): Promise<void> {
  if (!(await copy.has(table))) return
  const stored = await copy.column(`SELECT DISTINCT space FROM ${table}`)
  const namespaces = new Set([namespace, ...stored.flatMap((scope) => namespaceOf(scope) ?? [])])
  const scopes = [...namespaces].map((one) => literal(scopeOf(one, space)))
  const rows = scopes.map((scope) => `(${scope}, ${literal(key)}, 1, '0')`)
  await copy.run(
    `INSERT INTO ${table} (space, key, version, value) VALUES ${rows.join(', ')} ON CONFLICT DO NOTHING`,
  )
  await copy.run(
    `UPDATE ${table} SET value = CAST(CAST(value AS BIGINT) + ${by} AS TEXT) WHERE space IN (${scopes.join(', ')})`,
  )
}
