/**
 * Reads the values in one column of a table for key rotation, in short pages along its key, and replaces them by
 * compare-and-set. It holds no transaction open.
 */
import type { StoredValues } from '../../../core/ports/data/stored-values.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { PartValue } from '../../../core/ports/transaction.ts'

export interface ValueColumn {
  readonly table: string
  /** A unique index. */
  readonly keys: readonly string[]
  readonly column: string
  /** Expressions that `placeOf` needs. The table has the alias `t`. */
  readonly names: readonly string[]
  /** Gets the names as text, `''` for null. @returns `undefined` for a row of another namespace or feature. */
  placeOf(...names: string[]): readonly string[] | undefined
}

/** Pages are small, because one value can be a megabyte. */
export const pageRows = 100

/** MariaDB returns binary columns, which hold names, as bytes. */
const toText = (value: unknown): string =>
  value instanceof Uint8Array ? new TextDecoder().decode(value) : String(value ?? '')

/** @returns `undefined` if the text does not start with the prefix. */
export const stripPrefix = (prefix: string, text: string): string | undefined =>
  text.startsWith(prefix) ? text.slice(prefix.length) : undefined

export function columnValues(
  database: DatabaseStore,
  columns: readonly ValueColumn[],
): StoredValues {
  return async function* (current) {
    for (const column of columns) yield* scan(database, column, current)
  }
}

async function* scan(
  database: DatabaseStore,
  { table, keys, column, names, placeOf }: ValueColumn,
  current: string | undefined,
): ReturnType<StoredValues> {
  const isMysql = database.dialect === 'mysql'
  const selected = [
    ...keys.map((key, index) => `t.${key} AS k${index}`),
    ...names.map((name, index) => `${name} AS n${index}`),
    `CASE WHEN t.${column} IS NULL THEN '' WHEN substr(t.${column}, 1, ${current?.length ?? 1}) = ? THEN NULL ELSE t.${column} END AS found`,
  ]
  const keyColumns = keys.map((key) => `t.${key}`)
  // MySQL uses no index for a comparison of rows.
  const afterCursor = isMysql
    ? keyColumns
        .map(
          (key, index) =>
            `(${[...keyColumns.slice(0, index).map((prior) => `${prior} = ?`), `${key} > ?`].join(' AND ')})`,
        )
        .join(' OR ')
    : `(${keyColumns}) > (${keyColumns.map(() => '?')})`
  // A column may have a name that MySQL reserves, such as `key`.
  const matches = [...keys, column].map((key) => (isMysql ? `\`${key}\` = ?` : `${key} = ?`))
  const update = `UPDATE ${table} SET ${column} = ? WHERE ${matches.join(' AND ')}`
  for (let last: PartValue[] | undefined; ; ) {
    const after = isMysql ? last?.flatMap((_, index, all) => all.slice(0, index + 1)) : last
    const { rows } = await database.run({
      text: `SELECT ${selected} FROM ${table} t ${last ? `WHERE ${afterCursor}` : ''} ORDER BY ${keyColumns} LIMIT ${pageRows}`,
      values: [current ?? '', ...(after ?? [])],
    })
    for (const row of rows) {
      const key = keys
        .map((_, index) => row[`k${index}`])
        .map((value) => (value instanceof Uint8Array ? toText(value) : (value as PartValue)))
      last = key
      const stored = row.found === null ? undefined : toText(row.found)
      const place =
        stored === '' ? undefined : placeOf(...names.map((_, index) => toText(row[`n${index}`])))
      if (place === undefined) continue
      const replace = (text: string) =>
        database.run({ text: update, values: [text, ...key, stored ?? ''] })
      yield { place, stored, replace }
    }
    if (rows.length < pageRows) return
  }
}
