/**
 * A snapshot cannot read a table that a schema change has rebuilt since. MySQL fails the read, but Postgres finds no rows.
 */
import { isHoldfastError, StoreBusyError } from '../../../core/errors/errors.ts'
import type { Dialect } from '../database/dialects.ts'

const tableDefinitionChanged = 1412

/** The rows of `pg_class` are those of the snapshot, and `pg_relation_filenode` is current. */
const anyRebuiltSql = `SELECT 1 FROM pg_catalog.pg_class
  WHERE xmax <> '0' AND relfilenode <> 0 AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid) LIMIT 1`

/** A transaction locks what it has read. This query is the more expensive one, so it runs second. */
const usedRebuiltSql = `SELECT relation::regclass::text AS name FROM pg_catalog.pg_locks
  WHERE pid = pg_backend_pid() AND pg_relation_filenode(relation) IS NOT NULL AND NOT EXISTS (
    SELECT 1 FROM pg_catalog.pg_class WHERE oid = relation AND relfilenode IN (0, pg_relation_filenode(relation)))
  ORDER BY relation LIMIT 1`

/** Call it after the last read of a snapshot. */
export async function requireNoRebuild(dialect: Dialect, tx: unknown): Promise<void> {
  if (dialect.name !== 'postgres') return
  const find = async (text: string) => (await dialect.run(tx, { text, values: [] })).rows[0]
  const anyRebuilt = await find(anyRebuiltSql)
  if (anyRebuilt === undefined) return
  const rebuilt = await find(usedRebuiltSql)
  if (rebuilt === undefined) return
  throw new StoreBusyError(`a schema change rebuilt ${rebuilt.name} during a read; try again`, {
    details: { rebuilt: String(rebuilt.name) },
  })
}

/** Returns whether a read failed for this reason, so that it can succeed in a new snapshot. */
export function isTableRebuilt(error: unknown): boolean {
  if (!isHoldfastError(error)) return Object(error).errno === tableDefinitionChanged
  return error.details?.rebuilt !== undefined || isTableRebuilt(error.cause)
}
