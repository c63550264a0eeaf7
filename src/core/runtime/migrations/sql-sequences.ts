/**
 * Logical replication on Postgres copies rows, but not the sequences that numbered them. On the subscriber, new rows would then
 * collide with old ones, or overtake them. A schema whose sequences are behind therefore has a pending step that advances them.
 */
import { sequencesStep } from './migrator.ts'

/** A column that takes its numbers from a sequence that it owns. */
export interface NumberedColumn {
  readonly table: string
  readonly column: string
  /** Limits the rows that count. */
  readonly where?: string
  /** For a column that leads no index: an order that an index gives, and whose first row has a recent number. */
  readonly order?: string
}

/** It covers the numbers that running processes have taken meanwhile. */
const margin = 1_000_000

const sequenceOf = ({ table, column }: NumberedColumn): string =>
  `pg_get_serial_sequence('${table}', '${column}')`

const lastValueOf = (numbered: NumberedColumn): string =>
  `coalesce(pg_sequence_last_value(${sequenceOf(numbered)}), 0)`

/** Whether the table exists, and this role may read it. */
const isReadableSql = ({ table }: NumberedColumn): string =>
  `has_table_privilege(to_regclass('${table}'), 'SELECT')`

/** Reads one row. It is null for an empty table, and for a role that may not see the sequence. */
export function isBehindSql(numbered: NumberedColumn): string {
  const { table, column, where = 'true', order = `${column} DESC` } = numbered
  return `CASE WHEN has_sequence_privilege(${sequenceOf(numbered)}, 'SELECT, USAGE') THEN
    (SELECT ${column} FROM ${table} WHERE ${where} ORDER BY ${order} LIMIT 1) > ${lastValueOf(numbered)} END`
}

/** A statement that names a missing table fails, so these are evaluated first. */
export const readableConditions = (columns: readonly NumberedColumn[]): Record<string, string> =>
  Object.fromEntries(columns.map((one, at) => [`can_read_${at}`, isReadableSql(one)]))

/** @param found the values of `readableConditions`. @returns the step's name, if it is pending. */
export async function findSequencesStep(
  run: (text: string) => Promise<readonly unknown[]>,
  columns: readonly NumberedColumn[],
  found: Readonly<Record<string, unknown>> = {},
): Promise<readonly string[]> {
  const checks = columns.filter((_, at) => Number(found[`can_read_${at}`])).map(isBehindSql)
  if (checks.length === 0) return []
  return (await run(`SELECT 1 WHERE ${checks.join(' OR ')}`)).map(() => sequencesStep)
}

/** PL/pgSQL. Two processes must not run it at once, or the second could set the sequence back. */
export function advanceSequenceBlock(numbered: NumberedColumn): string {
  const { table, column, where = 'true' } = numbered
  return `IF ${isReadableSql(numbered)} THEN
  PERFORM setval(${sequenceOf(numbered)}, max(${column}) + ${margin}) FROM ${table}
    WHERE ${where} HAVING max(${column}) > ${lastValueOf(numbered)};
END IF;`
}
