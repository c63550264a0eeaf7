/**
 * SQL for rows in transit. The server writes each row as a list of SQL literals, because JavaScript values would lose
 * microseconds, the digits of large numbers, and types.
 */

import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import { toHex } from '../../../../core/runtime/bytes.ts'
import type { Column, Tables } from '../../database/catalog.ts'
import type { Dialect } from '../../database/dialects.ts'
import { canonicalKey, type KeyKind, keySeparator } from '../../map/shard-key.ts'

export interface Layout {
  readonly tables: Tables
  readonly kinds: readonly KeyKind[]
  readonly broadcast?: readonly string[]
}

export type Field = Pick<Column, 'name' | 'type'>

/** Some rows of one table. */
export interface Selection {
  /** The quoted name of the table. */
  readonly table: string
  /** The stored columns, in the same order for source and target. */
  readonly fields: readonly Field[]
  readonly where: string
}

/** Joins the parts as a balanced tree, because the engines limit the depth of an expression. */
export function joinBalanced(parts: readonly string[], operator: string): string {
  if (parts.length <= 8) return `(${parts.join(` ${operator} `)})`
  const halves = [parts.slice(0, parts.length >> 1), parts.slice(parts.length >> 1)]
  return `(${halves.map((half) => joinBalanced(half, operator)).join(` ${operator} `)})`
}

function mysqlLiteral(column: string, type: string): string {
  const unlessNull = (literal: string): string => `IF(${column} IS NULL, 'NULL', ${literal})`
  // The server prints only six digits of a FLOAT.
  const number = `CONCAT(${type.startsWith('float') ? `CAST(${column} AS DOUBLE)` : column})`
  // It would read -0 as an integer, which has no sign.
  if (/^(float|double)/.test(type)) return unlessNull(`IF(${number} = '-0', '-0e0', ${number})`)
  if (/^(\w*int|decimal|year)\b/.test(type) && !/^\w*point/.test(type))
    return unlessNull(`CONCAT(${column})`)
  if (/^(date|time)/.test(type)) return unlessNull(`CONCAT('''', ${column}, '''')`)
  if (type.startsWith('bit')) return unlessNull(`CONCAT(${column} + 0)`)
  const text = (value: string): string =>
    unlessNull(`CONCAT('_utf8mb4 x''', HEX(CONVERT(${value} USING utf8mb4)), '''')`)
  // The target reads the DECIMAL 1.50 as the double 1.5. If that loses digits, or the type of a date, the space makes the checksums differ.
  const reread = `CAST(CONVERT(${column} USING utf8mb4) AS JSON)`
  if (type === 'json') return text(`IF(${reread} = ${column}, ${reread}, CONCAT(${column}, ' '))`)
  if (/^(\w*char|\w*text|enum|set|uuid|inet\d)\b/.test(type)) return text(column)
  return unlessNull(`CONCAT('x''', HEX(${column}), '''')`)
}

const literals: Readonly<Record<SqlDialect, (column: string, type: string) => string>> = {
  postgres: (column) => `format('%L', ${column})`,
  mysql: mysqlLiteral,
  // `quote` ends a text at its first zero byte.
  sqlite: (column) =>
    `CASE WHEN typeof(${column}) = 'text' AND instr(CAST(${column} AS BLOB), x'00')
     THEN 'CAST(' || quote(CAST(${column} AS BLOB)) || ' AS TEXT)' ELSE quote(${column}) END`,
}

/** An expression for the literals of these columns, separated by commas. */
export function tupleSql({ name, quote }: Dialect, fields: readonly Field[]): string {
  const parts = fields.map((field) => literals[name](quote(field.name), field.type))
  // CONCAT_WS would skip a value that has outgrown max_allowed_packet.
  return name === 'mysql' ? `CONCAT(${parts.join(", ',', ")})` : joinBalanced(parts, "|| ',' ||")
}

const smallType =
  /^((small|big|tiny|medium)?int(eger)?|boolean|date|time\w*|uuid|real|double)\b[^[]*$/

/** An expression for the approximate length of that tuple, which costs far less than the tuple. */
export function sizeSql({ name, quote }: Dialect, fields: readonly Field[]): string {
  const sizes = fields.flatMap(({ name: field, type }) => {
    const column = quote(field)
    if (name === 'sqlite') return [`ifnull(length(CAST(${column} AS BLOB)), 0)`]
    if (smallType.test(type)) return []
    if (name === 'mysql') return [`2 * IFNULL(LENGTH(${column}), 0)`]
    return [
      type === 'bytea'
        ? `2 * coalesce(octet_length(${column}), 0)::int8`
        : `coalesce(octet_length(${column}::text), 0)::int8`,
    ]
  })
  return joinBalanced([String(16 * fields.length), ...sizes], '+')
}

/** For a condition on SQLite: `runSync` would take the word "returning" inside a literal for SQL. */
export const escapeForCondition = ({ name }: Dialect, literal: string): string =>
  name === 'sqlite' ? literal.replace(/(\sr)(eturning\s)/gi, "$1' || '$2") : literal

export function textLiteral(dialect: Dialect, text: string): string {
  if (dialect.name === 'mysql') {
    return `_utf8mb4 x'${toHex(text)}'`
  }
  const inner = text.replaceAll("'", "''")
  return dialect.name === 'postgres'
    ? `E'${inner.replaceAll('\\', '\\\\')}'`
    : escapeForCondition(dialect, `'${inner}'`)
}

export const keyColumns = (
  dialect: Dialect,
  { tables }: Layout,
  table: string,
  alias?: string,
): string[] =>
  (tables.get(table) ?? []).map((name) => `${alias ? `${alias}.` : ''}${dialect.quote(name)}`)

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
    return [
      ...equal,
      `${column} ${last === columns.length - 1 ? sign : sign[0]} ${bound[last]}`,
    ].join(' AND ')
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
