/**
 * SQL literals. Rows travel between databases as literals that the server writes, because JavaScript values would lose
 * microseconds, the digits of large numbers, and types.
 */
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { toHex } from '../../../core/runtime/bytes.ts'
import { halves } from '../sql/list.ts'
import { type Dialect, sqliteLiteral } from './dialects.ts'

export interface Field {
  readonly name: string
  readonly type: string
}

/** Joins the parts as a balanced tree, because the engines limit the depth of an expression. */
export function joinBalanced(parts: readonly string[], operator: string): string {
  if (parts.length <= 8) return `(${parts.join(` ${operator} `)})`
  const [first, second] = halves(parts)
  return `(${joinBalanced(first, operator)} ${operator} ${joinBalanced(second, operator)})`
}

/** For a column that is not null. */
function mysqlValueLiteral(column: string, type: string): string {
  const hexText = (value: string): string =>
    `CONCAT('_utf8mb4 x''', HEX(CONVERT(${value} USING utf8mb4)), '''')`
  if (/^(float|double)/.test(type)) {
    // The server prints only six digits of a FLOAT.
    const number = `CONCAT(${type.startsWith('float') ? `CAST(${column} AS DOUBLE)` : column})`
    // It would read -0 as an integer, which has no sign.
    return `IF(${number} = '-0', '-0e0', ${number})`
  }
  if (/^(\w*int|decimal|year)\b/.test(type) && !/^\w*point/.test(type)) return `CONCAT(${column})`
  if (/^(date|time)/.test(type)) return `CONCAT('''', ${column}, '''')`
  if (type.startsWith('bit')) return `CONCAT(${column} + 0)`
  if (type === 'json') {
    // The target reads the DECIMAL 1.50 as the double 1.5. If that loses digits, or the type of a date, the space makes the checksums differ.
    const reread = `CAST(CONVERT(${column} USING utf8mb4) AS JSON)`
    return hexText(`IF(${reread} = ${column}, ${reread}, CONCAT(${column}, ' '))`)
  }
  if (/^(\w*char|\w*text|enum|set|uuid|inet\d)\b/.test(type)) return hexText(column)
  return `CONCAT('x''', HEX(${column}), '''')`
}

/** Each gives an expression for the literal of a column. Its text is part of installed triggers, which a change would outdate. */
const literals: Readonly<Record<SqlDialect, (column: string, type: string) => string>> = {
  postgres: (column) => `format('%L', ${column})`,
  mysql: (column, type) => `IF(${column} IS NULL, 'NULL', ${mysqlValueLiteral(column, type)})`,
  sqlite: sqliteLiteral,
}

/** An expression for the literals of these columns, separated by commas. */
export function tupleSql({ name, quote }: Dialect, fields: readonly Field[]): string {
  const parts = fields.map((field) => literals[name](quote(field.name), field.type))
  // CONCAT_WS would skip a value that has outgrown max_allowed_packet.
  return name === 'mysql' ? `CONCAT(${parts.join(", ',', ")})` : joinBalanced(parts, "|| ',' ||")
}

export function textLiteral(dialect: Dialect, text: string): string {
  if (dialect.name === 'mysql') return `_utf8mb4 x'${toHex(text)}'`
  const inner = text.replaceAll("'", "''")
  if (dialect.name === 'postgres') return `E'${inner.replaceAll('\\', '\\\\')}'`
  return `'${inner}'`
}

/** Names of sharded tables have only word characters. */
export const quoteNames = (tables: Iterable<string>): string =>
  [...tables].map((name) => `'${name}'`).join()

export const placeholders = (values: readonly unknown[]): string => values.map(() => '?').join()
