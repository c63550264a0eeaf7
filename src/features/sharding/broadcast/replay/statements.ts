/** The statements with which a copy repeats rows that the source has written. */

import type { Dialect } from '../../database/dialects.ts'
import type { Change, Image } from '../recording/events.ts'
import { mysqlValuesSql } from '../recording/mysql.ts'
import type { Shape } from '../rows.ts'

export const literalOf = (image: Image | undefined, column: string): string =>
  image?.values.get(column) ?? 'NULL'

/** Triggers `OF` other columns must not fire. MySQL has none, and fills a column with ON UPDATE that the statement does not set. */
function assignedColumns(
  dialect: Dialect,
  { fields, primaryKey }: Shape,
  rows: readonly Change[],
): string[] {
  const names = fields.map(({ name }) => name)
  if (dialect.name === 'mysql') return names
  const changed = names.filter((name) =>
    rows.some(({ before, after }) => before?.values.get(name) !== after?.values.get(name)),
  )
  if (changed.length > 0) return changed
  return [names.find((name) => !primaryKey.includes(name)) ?? names[0] ?? '']
}

/** @param clause the conflict clause of SQLite, which also overrides those in triggers. */
export function insertRows(
  dialect: Dialect,
  { table, fields }: Shape,
  rows: readonly Change[],
  clause = '',
): string {
  const columns = fields.map(({ name }) => dialect.quote(name))
  const tuples = rows.map(({ after }) => `(${fields.map(({ name }) => literalOf(after, name))})`)
  const overriding = dialect.name === 'postgres' ? ' OVERRIDING SYSTEM VALUE' : ''
  return `INSERT${clause} INTO ${dialect.quote(table)} (${columns})${overriding} VALUES ${tuples}`
}

/** For MySQL and SQLite. On MySQL it matches the row only if all its old values are equal. */
export function writeRow(dialect: Dialect, shape: Shape, row: Change, clause = ''): string {
  if (row.verb === 'INSERT') return insertRows(dialect, shape, [row], clause)
  const { quote } = dialect
  const table = quote(shape.table)
  const equals = dialect.name === 'sqlite' ? 'IS' : '='
  const conditions = shape.primaryKey.map(
    (name) => `${quote(name)} ${equals} ${literalOf(row.before, name)}`,
  )
  if (dialect.name === 'mysql') {
    const values = String([...(row.before?.values.values() ?? [])]).replaceAll("'", "''")
    conditions.push(`${mysqlValuesSql(dialect, shape, table)} = '${values}'`)
  }
  const where = conditions.join(' AND ')
  if (row.verb === 'DELETE') return `DELETE FROM ${table} WHERE ${where}`
  const assignments = assignedColumns(dialect, shape, [row]).map(
    (name) => `${quote(name)} = ${literalOf(row.after, name)}`,
  )
  return `UPDATE${clause} ${table} SET ${assignments} WHERE ${where}`
}

/** @param rows of one table and verb. */
function writeOnPostgres(dialect: Dialect, shape: Shape, rows: readonly Change[]): string {
  const [{ verb }] = rows as [Change]
  if (verb === 'INSERT') return insertRows(dialect, shape, rows)
  const { quote } = dialect
  const table = quote(shape.table)
  const keys = shape.primaryKey
  const assigned = verb === 'UPDATE' ? assignedColumns(dialect, shape, rows) : []
  // The first row matches nothing, and gives the literals their types.
  const types = [...keys, ...assigned].map(
    (name) => `(SELECT ${quote(name)} FROM ${table} LIMIT 0)`,
  )
  const tuples = rows.map(({ before, after }) => [
    ...keys.map((name) => literalOf(before, name)),
    ...assigned.map((name) => literalOf(after, name)),
  ])
  const events = `(VALUES ${[types, ...tuples].map((tuple, at) => `(${tuple}, ${at})`)}) event`
  // A row may take the unique value that an earlier one gave up, so the order must hold. `ANY` allows only a nested loop, and the
  // condition on the position, which the planner takes for selective, makes the events its outer side.
  const position = `event.column${types.length + 1}`
  const matches = keys.map((name, at) =>
    rows.length > 1
      ? `target.${quote(name)} = ANY (ARRAY[event.column${at + 1}])`
      : `target.${quote(name)} = event.column${at + 1}`,
  )
  const where = [...matches, `${position} - ${position} = 0`].join(' AND ')
  if (verb === 'DELETE') return `DELETE FROM ${table} target USING ${events} WHERE ${where}`
  const assignments = assigned.map(
    (name, at) => `${quote(name)} = event.column${keys.length + at + 1}`,
  )
  return `UPDATE ${table} target SET ${assignments} FROM ${events} WHERE ${where}`
}

/** Unique values are given up before they are taken. */
export const verbOrder: readonly Change['verb'][] = ['DELETE', 'UPDATE', 'INSERT']

/** One statement, because Postgres checks foreign keys and cascades at the end of each. */
export function writeRowsOnPostgres(
  dialect: Dialect,
  shapeOf: (table: string) => Shape,
  rows: readonly Change[],
): string {
  const tables = [...new Set(rows.map(({ table }) => table))]
  if (rows[0]?.verb === 'TRUNCATE') return `TRUNCATE ${tables.map(dialect.quote)}`
  const parts = verbOrder.flatMap((verb) =>
    tables.flatMap((table) => {
      const own = rows.filter((row) => row.verb === verb && row.table === table)
      return own.length > 0 ? [writeOnPostgres(dialect, shapeOf(table), own)] : []
    }),
  )
  if (parts.length === 1) return parts.join()
  const steps = parts.map((part, at) => `holdfast_${at} AS (${part} RETURNING 1)`)
  return `WITH ${steps} SELECT ${parts.map((_, at) => `(SELECT count(*) FROM holdfast_${at})`)}`
}
