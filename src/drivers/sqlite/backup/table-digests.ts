/**
 * The number of rows and a checksum of each table of an SQLite database, to compare a restore with its source.
 */
import { createHash } from 'node:crypto'
import type { SyncDatabase } from '../../../core/runtime/sqlite/sqlite.ts'

export type TableDigests = ReadonlyMap<string, { readonly rows: number; readonly digest: string }>

const pageRows = 200
const quoteName = (name: unknown): string => `"${String(name).replaceAll('"', '""')}"`

/** Call it within a transaction. Virtual tables are covered by their shadow tables. */
export function computeTableDigests(database: SyncDatabase): TableDigests {
  const query = (sql: string, ...values: string[]) => database.prepare(sql).run(values).rows
  const tables = query(
    `SELECT name, wr FROM pragma_table_list WHERE schema = 'main' AND type IN ('table', 'shadow')`,
  )
  return new Map(
    tables.map(({ name, wr }) => {
      // Generated columns are left out: they can need functions that only the user's process has.
      const columns = query('SELECT name, pk FROM pragma_table_info(?) ORDER BY pk', String(name))
      const names = columns.map((column) => String(column.name).toLowerCase())
      const rowid = ['_rowid_', 'rowid', 'oid'].find((alias) => !names.includes(alias)) ?? 'rowid'
      const keys = Number(wr)
        ? columns.filter(({ pk }) => pk).map((key) => quoteName(key.name))
        : [rowid]
      return [String(name), digestTable(database, quoteName(name), keys, names.map(quoteName))]
    }),
  )
}

function digestTable(
  database: SyncDatabase,
  table: string,
  keys: readonly string[],
  columns: readonly string[],
) {
  const values = [
    ...keys.map((key, index) => `${key} AS k${index}`),
    ...columns.map((column, index) => `${column} AS c${index}`),
  ]
  const page = (where: string) =>
    database.prepare(`SELECT ${values} FROM ${table} ${where} ORDER BY ${keys} LIMIT ${pageRows}`)
  const next = page(`WHERE (${keys}) > (${keys.map(() => '?')})`)
  const hash = createHash('sha256')
  let count = 0
  for (let { rows } = page('').run([]); rows.length > 0;) {
    for (const value of rows.flatMap((row) => Object.values(row))) {
      const content = value instanceof Uint8Array ? value : String(value)
      hash.update(`${value === null ? 'null' : typeof value} ${content.length}:`).update(content)
    }
    count += rows.length
    const last = rows.at(-1)
    rows = next.run(keys.map((_, index) => last?.[`k${index}`] ?? null)).rows
  }
  return { rows: count, digest: hash.digest('hex') }
}
