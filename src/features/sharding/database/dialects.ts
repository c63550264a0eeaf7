/** SQL dialects: what differs between Postgres, MySQL and SQLite for shards. */
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import type { SqlValue } from '../../../core/runtime/sql.ts'
import { runSync, type SyncSqlite } from '../../../core/runtime/sqlite/sqlite.ts'
import { readsCatalog, readWholeCatalog } from '../../../core/runtime/text/catalog-reads.ts'
import { withoutSnapshotCheck } from '../../../core/runtime/text/snapshot-check.ts'
import { keySeparator } from '../map/shard-key.ts'
import {
  type Caller,
  type MergeColumns,
  type MergeRows,
  type Mysql2Client,
  queryLiterals,
  queryMergeRows,
  sendAs,
} from './mariadb-literals.ts'

export type Row = Readonly<Record<string, unknown>>

export interface Statement {
  /** With the placeholders of its dialect. */
  readonly text: string
  readonly values: readonly unknown[]
  /** The names of all its columns, if each value is to come as an SQL literal. */
  readonly literals?: readonly string[]
  /** In place of `literals`, for a merge on MariaDB or MySQL. */
  readonly merge?: MergeColumns
  readonly caller?: Caller
  /** On MariaDB, it may lock rows that are newer than the snapshot of a user's transaction. */
  readonly readsLatest?: boolean
  /** Saves a round trip for a fingerprint of the catalog, which merely differs if MariaDB omits a table. */
  readonly allowsPartialCatalog?: boolean
}

export interface QueryResult {
  readonly rows: readonly Row[]
  readonly changed: number
  /** Beside the literals, if the statement had `merge`. */
  readonly merge?: Omit<MergeRows, 'rows'>
}

export interface Dialect {
  readonly name: SqlDialect
  run(tx: unknown, statement: Statement): QueryResult | Promise<QueryResult>
  quote(identifier: string): string
  /** An expression for the stored text of a key. */
  keyText(columns: readonly string[]): string
  /** An INSERT that skips rows which are there. */
  insertMissing(into: string): string
}

interface PgResult {
  readonly rows: Row[]
  readonly rowCount: number | null
}

interface PgClient {
  query(text: string, values: readonly unknown[]): Promise<PgResult>
}

/** A text of several statements has a result for each. */
function lastResult(results: PgResult | PgResult[]): QueryResult {
  const { rows, rowCount } = Array.isArray(results) ? (results.at(-1) as PgResult) : results
  return { rows, changed: rowCount ?? 0 }
}

const quote = (identifier: string): string => `"${identifier.replaceAll('"', '""')}"`
const standard = {
  quote,
  keyText: (columns: readonly string[]) =>
    columns.map((column) => `CAST(${column} AS TEXT)`).join(` || '${keySeparator}' || `),
  insertMissing: (into: string) => `INSERT INTO ${into} ON CONFLICT DO NOTHING`,
}

function selectAsLiterals(
  { text, literals }: Statement,
  literal: (column: string) => string,
): string {
  if (literals === undefined) return text
  return `SELECT ${literals.map((column) => `${literal(column)} AS ${column}`)} FROM (${text}) AS found`
}

/** `coalesce` gives the base type of a domain, which could reject the null of an outer join. */
const postgresLiteral = (column: string): string =>
  `format('%L::%s', ${column}, format_type(pg_typeof(coalesce(${column}, NULL)), -1))`

/** Null, unless the session rounds floats or prints ambiguous abbreviations of time zones. Then it is SQL that sets these formats. */
const lossyFormats = `CASE WHEN current_setting('DateStyle') NOT LIKE 'ISO%' OR current_setting('extra_float_digits')::int < 1
  THEN format('set_config(''DateStyle'', %L, true) || set_config(''extra_float_digits'', %L, true)',
    current_setting('DateStyle'), current_setting('extra_float_digits')) END`
const exactFormats = `set_config('DateStyle', 'ISO', true) || set_config('extra_float_digits', '3', true)`
/** Literals that no format has changed. */
const exactLiteral =
  /^NULL|::(smallint|integer|bigint|numeric|boolean|text|character varying|bpchar|uuid|jsonb?|bytea)(\[\])?$|^'\d{4}-[^']*'::(date|timestamp [a-z ]+)$/

async function queryPostgresLiterals(
  client: PgClient,
  { text, values, literals = [] }: Statement,
): Promise<QueryResult> {
  const list = literals.map((column) => `${postgresLiteral(column)} AS ${column}`)
  let { rows } = await client.query(
    `SELECT ${[...list, `${lossyFormats} AS holdfast_formats`]} FROM (${text}) AS found`,
    values,
  )
  const restore = rows[0]?.holdfast_formats
  if (
    restore &&
    rows.some((row) => literals.some((name) => !exactLiteral.test(String(row[name]))))
  ) {
    // The formats change only while a row is printed. OFFSET keeps the query's own expressions out of that list.
    const exact = `SELECT ${exactFormats}, ${list}, ${restore} FROM (SELECT * FROM (${text}) AS found OFFSET 0) AS found`
    rows = (await client.query(exact, values)).rows
  }
  return {
    rows: rows.map((row) => Object.fromEntries(literals.map((name) => [name, row[name]]))),
    changed: rows.length,
  }
}

/** `quote` ends a text at its first zero byte. */
export const sqliteLiteral = (column: string): string =>
  `CASE WHEN typeof(${column}) = 'text' AND instr(CAST(${column} AS BLOB), x'00')
     THEN 'CAST(' || quote(CAST(${column} AS BLOB)) || ' AS TEXT)' ELSE quote(${column}) END`

export const dialects: Readonly<Record<SqlDialect, Dialect>> = {
  postgres: {
    ...standard,
    name: 'postgres',
    run: (tx, statement) =>
      statement.literals
        ? queryPostgresLiterals(tx as PgClient, statement)
        : (tx as PgClient).query(statement.text, statement.values).then(lastResult),
  },
  sqlite: {
    ...standard,
    name: 'sqlite',
    run(tx, statement) {
      const text = selectAsLiterals(statement, sqliteLiteral)
      return runSync(tx as SyncSqlite, { text, values: statement.values as SqlValue[] })
    },
  },
  mysql: {
    name: 'mysql',
    quote: (identifier) => `\`${identifier.replaceAll('`', '``')}\``,
    keyText: (columns) =>
      `CONVERT(CONCAT_WS('${keySeparator}', ${columns}) USING utf8mb4) COLLATE utf8mb4_bin`,
    insertMissing: (into) => `INSERT IGNORE INTO ${into}`,
    async run(
      tx,
      { text: sql, values, literals, merge, caller = {}, readsLatest, allowsPartialCatalog },
    ) {
      if (merge !== undefined) {
        const { rows, ...rest } = await queryMergeRows(
          tx as Mysql2Client,
          sql,
          values,
          merge,
          caller,
        )
        return { rows, changed: 0, merge: rest }
      }
      if (literals !== undefined)
        return { rows: await queryLiterals(tx as Mysql2Client, sql, values), changed: 0 }
      const client = tx as Mysql2Client
      const run = (text: string) =>
        sendAs(client, caller, { sql: text, values, rowsAsArray: false })
      const ask = async (text: string) => (await client.query({ sql: text }))[0]
      const send = () => (readsLatest ? withoutSnapshotCheck(sql, { run, set: ask }) : run(sql))
      const [result] = await (!allowsPartialCatalog && readsCatalog(sql)
        ? readWholeCatalog(send, ask)
        : send())
      if (Array.isArray(result)) return { rows: result, changed: 0 }
      return { rows: [], changed: (result as { affectedRows: number }).affectedRows }
    },
  },
}

/** A row of literals, for `VALUES`. */
export const formatTuple = (row: Row): string => `(${Object.values(row)})`
