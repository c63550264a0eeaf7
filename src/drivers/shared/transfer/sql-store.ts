/**
 * Statements for a transfer that SQLite, Postgres and MariaDB share. Parameters are `?`.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'

export type Value = string | number | null
export type Row = Readonly<Record<string, unknown>>

export interface SqlStore {
  readonly dialect: DatabaseStore['dialect']
  readonly namespace: string
  /** Whether records are also read after they have expired. */
  readonly includesExpired?: boolean | undefined
  query(text: string, values?: readonly Value[]): Promise<readonly Row[]>
  /** @returns the number of rows that it changed. */
  change(text: string, values?: readonly Value[]): Promise<number>
  /** Like `query`, but returns no rows if the table does not exist. */
  queryIfExists(table: string, text: string, values?: readonly Value[]): Promise<readonly Row[]>
  has(table: string): Promise<boolean>
}

export function sqlStore(
  database: DatabaseStore,
  namespace: string,
  { query, change }: Pick<SqlStore, 'query' | 'change'>,
): SqlStore {
  const has = (table: string): Promise<boolean> => hasTable(database, table)
  return {
    dialect: database.dialect,
    namespace,
    query,
    change,
    has,
    queryIfExists: async (table, text, values) => ((await has(table)) ? query(text, values) : []),
  }
}

/** For `column >= ? and column < ?` under a binary collation. The prefix ends with an ASCII character. */
export const prefixRange = (prefix: string): [from: string, to: string] => [
  prefix,
  prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1),
]

export const optionalNumber = (value: unknown): number | undefined =>
  value === null || value === undefined ? undefined : Number(value)

export const highestOf = (rows: readonly Row[]): bigint =>
  rows.reduce((max, { number }) => {
    const value = BigInt(String(number ?? 0))
    return value > max ? value : max
  }, 0n)
