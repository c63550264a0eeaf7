/**
 * Reads the values in one column of a table for key rotation and erasure, in short pages along its key, and replaces them by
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

/** @param current The prefix of a value that is up to date. Such a value is reported without its text. */
async function* scan(
  database: DatabaseStore,
  valueColumn: ValueColumn,
  current: string | undefined,
): ReturnType<StoredValues> {
  const { column, names, placeOf } = valueColumn
  const value = `t.${column}`
  const start = `substr(${value}, 1, ${current?.length ?? 1})`
  // The server compares the prefix, so that it need not send the values that are up to date.
  const isCurrent = `CASE WHEN ${start} = ? THEN 'current' ELSE '' END`
  const outdated = `CASE WHEN ${start} = ? THEN NULL ELSE ${value} END`
  const prefixes = [current ?? '', current ?? '']
  const rows = tableRows(database, valueColumn, [isCurrent, outdated, ...names], prefixes)
  for await (const { key, texts } of rows) {
    const [currentMark, text = '', ...placeNames] = texts
    const isUpToDate = currentMark !== '' && current !== undefined
    const isEmpty = !isUpToDate && text === ''
    if (isEmpty) continue
    const place = placeOf(...placeNames)
    if (place === undefined) continue
    const replace = (next: string) => replaceValue(database, valueColumn, key, text, next)
    yield { place, stored: isUpToDate ? undefined : text, replace }
  }
}

type Table = Pick<ValueColumn, 'table' | 'keys'>

export interface TableRow {
  readonly key: readonly PartValue[]
  /** `''` for null. */
  readonly texts: readonly string[]
}

/** A column may have a name that MySQL reserves, such as `key`. */
export const equalColumns = ({ dialect }: DatabaseStore, columns: readonly string[]): string =>
  columns.map((name) => (dialect === 'mysql' ? `\`${name}\` = ?` : `${name} = ?`)).join(' AND ')

/** Compare-and-set. @returns whether the row still had the value `stored`. */
export async function replaceValue(
  database: DatabaseStore,
  { table, keys, column }: Omit<ValueColumn, 'names' | 'placeOf'>,
  key: TableRow['key'],
  stored: string,
  next: string,
): Promise<boolean> {
  const returning = database.dialect === 'mysql' ? '' : ' RETURNING 1'
  const text = `UPDATE ${table} SET ${column} = ? WHERE ${equalColumns(database, [...keys, column])}${returning}`
  return (await database.run({ text, values: [next, ...key, stored] })).changed > 0
}

/**
 * @param expressions of the table, which has the alias `t`.
 * @param values their parameters.
 */
export async function* tableRows(
  database: DatabaseStore,
  { table, keys }: Table,
  expressions: readonly string[],
  values: readonly PartValue[] = [],
): AsyncIterable<TableRow> {
  const selected = [
    ...keys.map((key, index) => `t.${key} AS k${index}`),
    ...expressions.map((expression, index) => `${expression} AS n${index}`),
  ]
  const keyColumns = keys.map((key) => `t.${key}`)
  for (let last: PartValue[] | undefined; ;) {
    const after = last && afterKey(database, keyColumns, last)
    const where = after ? `WHERE ${after.text}` : ''
    const { rows } = await database.run({
      text: `SELECT ${selected} FROM ${table} t ${where} ORDER BY ${keyColumns} LIMIT ${pageRows}`,
      values: [...values, ...(after?.values ?? [])],
    })
    for (const row of rows) {
      last = keys
        .map((_, index) => row[`k${index}`])
        .map((value) => (value instanceof Uint8Array ? toText(value) : (value as PartValue)))
      yield { key: last, texts: expressions.map((_, index) => toText(row[`n${index}`])) }
    }
    if (rows.length < pageRows) return
  }
}

/** The condition for the rows that sort after this key. */
function afterKey(
  { dialect }: DatabaseStore,
  columns: readonly string[],
  key: readonly PartValue[],
): { readonly text: string; readonly values: readonly PartValue[] } {
  if (dialect !== 'mysql')
    return { text: `(${columns}) > (${columns.map(() => '?')})`, values: key }
  // MySQL uses no index for a comparison of rows, so it is spelled out: `(a > ?) OR (a = ? AND b > ?)`.
  const alternatives = columns.map((column, index) => {
    const equalBefore = columns.slice(0, index).map((prior) => `${prior} = ?`)
    return `(${[...equalBefore, `${column} > ?`].join(' AND ')})`
  })
  const values = key.flatMap((_, index) => key.slice(0, index + 1))
  return { text: alternatives.join(' OR '), values }
}
