/**
 * The session settings that the driver's statements need. The pool may be the user's, so they are set for one statement only.
 */
import { type Mysql2PoolConnection, queryRows } from './mysql2.ts'

/** The statements that apply the driver's settings, and restore the user's. */
export type SessionChanges = readonly [before: string, after: string]

const needed = { autocommit: '1', sql_safe_updates: '0', completion_type: 'NO_CHAIN' }

export const settingColumns = `concat(@@autocommit + 0) as autocommit, concat(@@sql_safe_updates + 0) as sql_safe_updates,
  @@completion_type as completion_type, @@sql_mode as sql_mode`

const toLiteral = (value: unknown): string =>
  /^\d$/.test(String(value)) ? String(value) : `'${value}'`

/** @param row has the `settingColumns`. @returns `undefined` if the settings already match. */
export function findSessionChanges(
  row: Readonly<Record<string, unknown>>,
): SessionChanges | undefined {
  const changed = Object.entries(needed).filter(([name, value]) => String(row[name]) !== value)
  // This mode of MariaDB also turns empty parameters into NULL.
  const modes = String(row.sql_mode).split(',')
  const kept = modes.filter((mode) => mode !== 'EMPTY_STRING_IS_NULL')
  if (kept.length < modes.length) changed.push(['sql_mode', kept.length > 0 ? `'${kept}'` : '0'])
  if (changed.length === 0) return undefined
  return [
    `set ${changed.map(([name, value]) => `${name} = ${value}`)}`,
    `set ${changed.map(([name]) => `${name} = ${toLiteral(row[name])}`)}`,
  ]
}

/** @param discard is called if the user's settings could not be restored. */
export async function withSessionSettings<Value>(
  connection: Mysql2PoolConnection,
  [before, after]: SessionChanges,
  work: (connection: Mysql2PoolConnection) => Promise<Value>,
  discard: () => void,
): Promise<Value> {
  await queryRows(connection, before)
  try {
    return await work(connection)
  } finally {
    await queryRows(connection, after).catch(discard)
  }
}
