/**
 * Reads the transactions that Holdfast has prepared in a database. It creates no table, and needs no definition.
 */
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import {
  orNoRows,
  type Query,
} from '../../../../features/transactions/participant/tried-markers.ts'

export interface PreparedBranch {
  /** As `holdfast transactions end-branch` takes it. */
  readonly id: string
  /** MySQL and MariaDB do not tell. */
  readonly ageMs?: number
}

export async function listPrepared(
  database: DatabaseStore,
  query: Query,
): Promise<readonly PreparedBranch[]> {
  if (database.dialect === 'sqlite') return []
  const all = database.dialect === 'postgres' ? onPostgres(query) : onMysql(query)
  return (await all).filter(({ id }) => /^h[fb]-/.test(id))
}

async function onPostgres(query: Query): Promise<readonly PreparedBranch[]> {
  const rows = await query(`SELECT gid, extract(epoch FROM now() - prepared)::float8 AS age
    FROM pg_prepared_xacts WHERE database = current_database()`)
  return rows.map(({ gid, age }) => ({ id: String(gid), ageMs: 1_000 * Number(age) }))
}

async function onMysql(query: Query): Promise<readonly PreparedBranch[]> {
  const rows = await query('XA RECOVER').catch(async (error: unknown) => {
    // MySQL asks for a privilege, which an application without XA has no reason to have.
    const [used] = await query('SELECT 1 AS one FROM holdfast_branch LIMIT 1').catch(orNoRows)
    if (used !== undefined) throw error
    return []
  })
  if (rows.length === 0) return []
  // It lists the whole server. The format of an xid names the database: see `drivers/mysql-family/branches.ts`.
  const [own] = await query('SELECT CRC32(DATABASE()) & 2147483647 AS format')
  return rows
    .filter(({ formatID }) => Number(formatID) === Number(own?.format))
    .map((row) => {
      const [data, length] = [String(row.data), Number(row.gtrid_length)]
      return { id: `${data.slice(0, length)}:${data.slice(length)}` }
    })
}
