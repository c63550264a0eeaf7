/**
 * The tables of audit logs, and their statements in each dialect: the entries, and for each log the head of its chain.
 */

import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type {
  PartStatement,
  PartTables,
  SqlDialect,
  TransactionPart,
} from '../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../core/runtime/migrations/sql-schema.ts'
import { locationSql } from '../../../core/runtime/text/database-location.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline.sqlite.sql'

/** Holdfast needs only the INSERT and SELECT privileges on `holdfast_audit`. */
export const auditLogTables: PartTables = {
  postgres: postgresBaseline,
  mysql: mysqlBaseline,
  sqlite: sqliteBaseline,
}

export const auditLogSchema: SqlSchema = {
  name: 'audit-log',
  baseline: auditLogTables,
  migrations: [],
}

export interface Head {
  readonly number: number
  readonly link: string
}

export interface Row {
  readonly number: number
  /** The writer's wall clock. */
  readonly at: number
  /** JSON, encrypted if the node has secrets. */
  readonly entry: string
  readonly proof: string
}

const pageMax = 500
const parseHead = (row: Readonly<Record<string, unknown>> | undefined): Head => ({
  number: Number(row?.number ?? 0),
  link: String(row?.link ?? ''),
})

const headColumns = (dialect: SqlDialect): string =>
  `number, link, ${locationSql(dialect, 'holdfast_audit_head')} AS location`

/** Creates the head row if it is missing, and locks it. */
export function upsertHead(dialect: SqlDialect, path: string): PartStatement {
  const conflict =
    dialect === 'mysql'
      ? 'ON DUPLICATE KEY UPDATE number = number'
      : `ON CONFLICT (name) DO UPDATE SET number = holdfast_audit_head.number RETURNING ${headColumns(dialect)}`
  // With `EMPTY_STRING_IS_NULL`, MariaDB reads the empty literal as null.
  const empty = dialect === 'mysql' ? 'space(0)' : "''"
  const text = `INSERT INTO holdfast_audit_head (name, number, link) VALUES (?, 0, ${empty}) ${conflict}`
  return { text, values: [path] }
}

/** @returns the head, and the location of its database. */
export function* lockHead(
  dialect: SqlDialect,
  path: string,
): TransactionPart<Head & { readonly location: string }> {
  let { rows } = yield upsertHead(dialect, path)
  if (dialect === 'mysql') {
    const text = `SELECT ${headColumns(dialect)} FROM holdfast_audit_head WHERE name = ? FOR UPDATE`
    rows = (yield { text, values: [path] }).rows
  }
  return { ...parseHead(rows[0]), location: textOf(rows[0]?.location) }
}

/** The name of the row whose link is a random id of the database. It cannot clash with a log, whose name has a slash. */
const identityName = 'database'

/** The id is kept in the head table, so that a role that may use only the audit tables needs no further privilege. */
export async function ensureIdentity(database: DatabaseStore, newId: string): Promise<string> {
  const conflict =
    database.dialect === 'mysql'
      ? 'ON DUPLICATE KEY UPDATE number = number'
      : 'ON CONFLICT DO NOTHING'
  const select = {
    text: 'SELECT link FROM holdfast_audit_head WHERE name = ?',
    values: [identityName],
  }
  const read = async () => (await database.run(select)).rows[0]?.link
  const existing = await read()
  if (existing !== undefined) return String(existing)
  const text = `INSERT INTO holdfast_audit_head (name, number, link) VALUES (?, 0, ?) ${conflict}`
  await database.run({ text, values: [identityName, newId] })
  return String(await read())
}

/**
 * @param identity the id of the database that `verify` reads.
 * @returns `false`, without inserting, in any other database.
 */
export function* insertRow(
  path: string,
  row: Row,
  link: string,
  identity: string | undefined,
): TransactionPart<boolean> {
  const insert = 'INSERT INTO holdfast_audit (name, number, at, entry, proof)'
  const values = [path, row.number, row.at, row.entry, row.proof]
  if (identity === undefined) yield { text: `${insert} VALUES (?, ?, ?, ?, ?)`, values }
  else {
    const text = `${insert} SELECT ?, ?, ?, ?, ? FROM holdfast_audit_head WHERE name = ? AND link = ?`
    if ((yield { text, values: [...values, identityName, identity] }).changed === 0) return false
  }
  yield {
    text: 'UPDATE holdfast_audit_head SET number = ?, link = ? WHERE name = ?',
    values: [row.number, link, path],
  }
  return true
}

/** Reads the head and the lowest and highest entry numbers in one statement, so that they are consistent. */
export async function readEnds(
  database: DatabaseStore,
  path: string,
): Promise<{ readonly head: Head; readonly lowest: number; readonly highest: number }> {
  const text = `SELECT
    (SELECT number FROM holdfast_audit_head WHERE name = ?) AS number,
    (SELECT link FROM holdfast_audit_head WHERE name = ?) AS link,
    (SELECT MIN(number) FROM holdfast_audit WHERE name = ?) AS lowest,
    (SELECT MAX(number) FROM holdfast_audit WHERE name = ?) AS highest`
  const [row] = (await database.run({ text, values: [path, path, path, path] })).rows
  return {
    head: parseHead(row),
    lowest: Number(row?.lowest ?? 1),
    highest: Number(row?.highest ?? 0),
  }
}

export async function* readRows(
  database: DatabaseStore,
  path: string,
  after: number,
): AsyncIterable<Row> {
  const text = `SELECT number, at, entry, proof FROM holdfast_audit
    WHERE name = ? AND number > ? ORDER BY number LIMIT ${pageMax}`
  for (let last = after; ;) {
    const { rows } = await database.run({ text, values: [path, last] })
    for (const { number, at, entry, proof } of rows) {
      last = Number(number)
      yield { number: last, at: Number(at), entry: String(entry), proof: String(proof) }
    }
    if (rows.length < pageMax) return
  }
}
