/**
 * Lists the keys of a followed table in pages, spelled as its triggers spell them. A page costs only its own rows if the key has an index.
 */
import type { SqlDialect } from '../../core/ports/transaction.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import type { Feed } from './options.ts'
import type { Queries } from './tables.ts'
import { quote, tableOf } from './triggers/engine.ts'
import { mysqlKeyText } from './triggers/mysql.ts'
import { sqliteKeyText } from './triggers/sqlite.ts'

/** The last key of a page. It is JSON, so a listing can continue in another process. */
export type KeyCursor = readonly { readonly text: string; readonly type: string }[]

export interface KeyPage {
  /** A key that several rows share is repeated. */
  readonly keys: readonly (readonly string[])[]
  /** `undefined` on the last page. */
  readonly next: KeyCursor | undefined
}

interface KeySyntax {
  text(column: string): string
  /** An expression that tells `parameter` how to turn the text back into a value. */
  type(column: string): string
  parameter(type: string): string
}

const sqliteParameters: Readonly<Record<string, string>> = {
  integer: 'CAST(? AS INTEGER)',
  real: 'CAST(? AS REAL)',
  blob: 'unhex(?)',
}

const mysqlParameters: Readonly<Record<string, string>> = {
  binary: 'UNHEX(?)',
  unsigned: 'CAST(? AS UNSIGNED)',
  double: '(? + 0e0)',
}

/** MySQL sorts these types by a number, but compares them with text in another order. The text of a FLOAT is rounded. */
const mysqlNumberTypes: Readonly<Record<string, 'unsigned' | 'double'>> = {
  enum: 'unsigned',
  set: 'unsigned',
  bit: 'unsigned',
  float: 'double',
}

const syntaxes: Readonly<Record<SqlDialect, KeySyntax>> = {
  postgres: {
    // The trigger runs in UTC, and this session may not.
    text: (column) => `CASE WHEN pg_typeof(${column}) = 'timestamptz'::regtype
      THEN (${column}::text::timestamptz AT TIME ZONE 'UTC')::text || '+00' ELSE ${column}::text END`,
    type: () => "''",
    parameter: () => '?',
  },
  mysql: {
    text: mysqlKeyText,
    type: (column) => `CHARSET(CONCAT(${column}))`,
    parameter: (type) => mysqlParameters[type] ?? '?',
  },
  sqlite: {
    text: sqliteKeyText,
    type: (column) => `typeof(${column})`,
    parameter: (type) => sqliteParameters[type] ?? '?',
  },
}

function afterCondition(
  dialect: SqlDialect,
  columns: readonly string[],
  after: KeyCursor,
): { readonly condition: string; readonly values: readonly string[] } {
  const parameters = after.map(({ type }) => syntaxes[dialect].parameter(type))
  const texts = after.map(({ text }) => text)
  if (dialect !== 'mysql')
    return { condition: `(${columns.join()}) > (${parameters.join()})`, values: texts }
  // MySQL reads the index from its beginning for a comparison of rows.
  const alternatives = columns.map((_, last) =>
    columns
      .slice(0, last + 1)
      .map((column, at) => `${column} ${at < last ? '=' : '>'} ${parameters[at]}`)
      .join(' AND '),
  )
  return {
    condition: `(${alternatives.join(' OR ')})`,
    values: columns.flatMap((_, last) => texts.slice(0, last + 1)),
  }
}

/** For each key column, the type of number that a cursor holds in place of its text. */
async function findNumberTypes(
  read: Queries['read'],
  { schema, table, columns }: Feed,
): Promise<readonly (string | undefined)[]> {
  const rows = await read(
    `SELECT column_name AS name, data_type AS type FROM information_schema.columns
    WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?`,
    schema ?? null,
    table,
  )
  const types = new Map(rows.map((row) => [textOf(row.name).toLowerCase(), textOf(row.type)]))
  return columns.map((column) => mysqlNumberTypes[types.get(column.toLowerCase()) ?? ''])
}

export async function listKeys(
  { dialect, read }: Queries,
  feed: Feed,
  after: KeyCursor | undefined,
  limit: number,
): Promise<KeyPage> {
  const { text, type } = syntaxes[dialect]
  const columns = feed.columns.map((column) => `followed.${quote(dialect, column)}`)
  const numberTypes = dialect === 'mysql' ? await findNumberTypes(read, feed) : []
  const selected = columns.map((column, at) => {
    const key = `${text(column)} AS k${at}`
    if (numberTypes[at] === undefined) return `${key}, ${type(column)} AS t${at}`
    const number = numberTypes[at] === 'double' ? `${column} + 0e0` : `CAST(${column} AS UNSIGNED)`
    return `${key}, '${numberTypes[at]}' AS t${at}, CONCAT(${number}) AS n${at}`
  })
  const conditions = columns.map((column) => `${column} IS NOT NULL`)
  const range = after && afterCondition(dialect, columns, after)
  if (range !== undefined) conditions.push(range.condition)
  const rows = await read(
    `SELECT ${selected.join()} FROM ${tableOf(dialect, feed)} AS followed
    WHERE ${conditions.join(' AND ')} ORDER BY ${columns.join()} LIMIT ${limit}`,
    ...(range?.values ?? []),
  )
  const last = rows[limit - 1]
  return {
    keys: rows.map((row) => columns.map((_, at) => textOf(row[`k${at}`]))),
    next:
      last &&
      columns.map((_, at) => ({
        text: textOf(last[`n${at}`] ?? last[`k${at}`]),
        type: textOf(last[`t${at}`]),
      })),
  }
}
