/** The SQL with which the mover selects, measures, inserts and deletes rows. */

import type { Tables } from '../../database/catalog.ts'
import type { Dialect } from '../../database/dialects.ts'
import { type Field, joinBalanced, textLiteral } from '../../database/literals.ts'
import { canonicalKey, type KeyKind, keySeparator } from '../../map/shard-key.ts'

export interface Layout {
  readonly tables: Tables
  readonly kinds: readonly KeyKind[]
  readonly broadcast?: readonly string[]
}

/** Some rows of one table. */
export interface Selection {
  /** The quoted name of the table. */
  readonly table: string
  /** The stored columns, in the same order for source and target. */
  readonly fields: readonly Field[]
  readonly where: string
}

const smallType =
  /^((small|big|tiny|medium)?int(eger)?|boolean|date|time\w*|uuid|real|double)\b[^[]*$/

/** An expression for the approximate length of that tuple, which costs far less than the tuple. */
export function sizeSql({ name, quote }: Dialect, fields: readonly Field[]): string {
  const sizes = fields.flatMap(({ name: field, type }) => {
    const column = quote(field)
    if (name === 'sqlite') return `ifnull(length(CAST(${column} AS BLOB)), 0)`
    if (smallType.test(type)) return []
    // These travel as hexadecimal digits.
    if (name === 'mysql') return `2 * IFNULL(LENGTH(${column}), 0)`
    if (type === 'bytea') return `2 * coalesce(octet_length(${column}), 0)::int8`
    return `coalesce(octet_length(${column}::text), 0)::int8`
  })
  return joinBalanced([String(16 * fields.length), ...sizes], '+')
}

export const keyColumns = (
  dialect: Dialect,
  { tables }: Layout,
  table: string,
  alias?: string,
): string[] =>
  (tables.get(table) ?? []).map((name) => `${alias ? `${alias}.` : ''}${dialect.quote(name)}`)

/** An expression for the stored text of the shard key of a row. */
export const keyTextSql = (dialect: Dialect, layout: Layout, table: string): string =>
  dialect.keyText(keyColumns(dialect, layout, table))

/** The condition that the key columns have one of these keys. */
export function keysCondition(
  dialect: Dialect,
  layout: Layout,
  columns: readonly string[],
  keys: readonly string[],
): string {
  const values = keys.map((key) =>
    canonicalKey(key.split(keySeparator), layout.kinds).map((part) =>
      typeof part === 'bigint' ? String(part) : textLiteral(dialect, part),
    ),
  )
  if (columns.length === 1) return `${columns} IN (${values})`
  const equal = (parts: string[]) =>
    parts.map((part, at) => `${columns[at]} = ${part}`).join(' AND ')
  return joinBalanced(values.map(equal), 'OR')
}

/** The condition that the columns sort after these literals, or else not after them. */
export function boundCondition(
  dialect: Dialect,
  fields: readonly Field[],
  bound: readonly string[],
  sign: '>' | '<=',
): string {
  const columns = fields.map(({ name }) => dialect.quote(name))
  if (dialect.name !== 'mysql') return `(${columns}) ${sign} (${bound})`
  // MySQL uses no index for a comparison of rows.
  const terms = columns.map((column, last) => {
    const equal = columns.slice(0, last).map((earlier, at) => `${earlier} = ${bound[at]}`)
    const isLastColumn = last === columns.length - 1
    const strictSign = sign === '<=' ? '<' : '>'
    return [...equal, `${column} ${isLastColumn ? sign : strictSign} ${bound[last]}`].join(' AND ')
  })
  return joinBalanced(terms, 'OR')
}

export function insertSql(
  dialect: Dialect,
  { table, fields }: Pick<Selection, 'table' | 'fields'>,
  tuples: readonly string[],
): string {
  // OR ABORT overrides the table's ON CONFLICT REPLACE, which would delete a row of another key.
  const verb = dialect.name === 'sqlite' ? 'INSERT OR ABORT' : 'INSERT'
  const overriding = dialect.name === 'postgres' ? ' OVERRIDING SYSTEM VALUE' : ''
  const columns = fields.map(({ name }) => dialect.quote(name))
  return `${verb} INTO ${table} (${columns})${overriding} VALUES (${tuples.join('),(')})`
}

export const deleteSql = ({ table, where }: Selection): string =>
  `DELETE FROM ${table} WHERE ${where}`
