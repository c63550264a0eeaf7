/**
 * The statements for records in SQLite. Each write is a few statements. The first makes the conditional change, and the others
 * apply only if they find the version that it assigned.
 */
import type { Addition, RecordWrite } from '../../../ports/record-store.ts'
import type { SqlStatement, SqlValue } from '../../../runtime/sql.ts'
import { scopeOf } from '../../shared/names.ts'
import { now, nowToReaders } from '../counter.ts'
import { type ClockReading, clockParameters } from '../due-clock.ts'

/** The version of this write, which is `offset` below `next_number`. */
const version = (behind: string): string => `(SELECT next_number - ${behind} FROM holdfast_counter)`

const later = (ms: string): string => `${now} + ${ms}`

/** A longer value gets its own row, so that a heartbeat does not rewrite it. */
export const inlineLengthMax = 2_000

const alive = `(expires_ms IS NULL OR expires_ms > ${now})`

/** An expired record counts as absent and is replaced. ?6 is the value, or null if it is long. */
const CREATE = `
  INSERT INTO holdfast_document (space, key, version, due_ms, expires_ms, value)
  VALUES (?1, ?2, ${version('?3')}, ${later('?4')}, ${later('?5')}, ?6)
  ON CONFLICT (space, key) DO UPDATE SET version = excluded.version, due_ms = excluded.due_ms,
    expires_ms = excluded.expires_ms, value = excluded.value
  WHERE NOT ${alive}`

const IF_SAME = ` WHERE space = ?1 AND key = ?2 AND version = ?4 AND ${alive}`

/** Assigns only the columns that change, because SQLite rewrites an index entry even if its column gets the same value. */
function changeOf(
  space: string,
  { key, expected, dueInMs, expiresInMs }: RecordWrite,
  behind: number,
  value: string | null | undefined,
): SqlStatement {
  const values: SqlValue[] = [space, key, behind, expected as bigint]
  const next = (one: SqlValue): string => `?${values.push(one)}`
  let settings = ''
  if (dueInMs !== undefined) {
    settings += `, due_ms = ${later(next(dueInMs === 'never' ? null : dueInMs))}`
  }
  if (expiresInMs !== undefined) settings += `, expires_ms = ${later(next(expiresInMs))}`
  if (value !== undefined) settings += `, value = ${next(value)}`
  const sql = `UPDATE holdfast_document SET version = ${version('?3')}${settings}${IF_SAME}`
  return { sql, parameters: values }
}

const DELETE = `DELETE FROM holdfast_document${IF_SAME.replace('?4', '?3')}`

const VALUE = `
  INSERT INTO holdfast_document_value (id, value)
  SELECT id, ?4 FROM holdfast_document
  WHERE space = ?1 AND key = ?2 AND version = ${version('?3')}
  ON CONFLICT (id) DO UPDATE SET value = excluded.value`

const statement = (sql: string, ...parameters: readonly SqlValue[]): SqlStatement => ({
  sql,
  parameters,
})

/** The first statement changes a row if the version matched. */
export function putStatements(
  space: string,
  write: RecordWrite,
  behind: number,
): readonly [SqlStatement, ...SqlStatement[]] {
  const { key, expected, value, dueInMs, expiresInMs = null } = write
  const isLong = value !== undefined && value.length > inlineLengthMax
  const inline = isLong ? null : value
  const apart = isLong ? [statement(VALUE, space, key, behind, value)] : []
  if (expected === 'absent') {
    const dueMs = dueInMs === undefined || dueInMs === 'never' ? null : dueInMs
    return [statement(CREATE, space, key, behind, dueMs, expiresInMs, inline ?? null), ...apart]
  }
  if (expiresInMs === 0) return [statement(DELETE, space, key, expected)]
  return [changeOf(space, write, behind, inline), ...apart]
}

const held = 'coalesce(d.value, v.value)'
const beside = 'LEFT JOIN holdfast_document_value v ON d.value IS NULL AND v.id = d.id'

/** Canonical decimal digits, within 2^63 either way. */
const isNumber = `(${held} = CAST(CAST(${held} AS INTEGER) AS TEXT)
  AND ${held} <> '-9223372036854775808')`
const counted = `EXISTS (
  SELECT 1 FROM holdfast_document_addition a
  WHERE a.space = ?1 AND a.key = ?2 AND a.id = ?4 AND a.forget_ms > ${now})`
const total = `coalesce(CAST(${held} AS INTEGER), 0)`
const current = `(SELECT 1) LEFT JOIN holdfast_document d ON d.space = ?1 AND d.key = ?2 ${beside}`
const intMax = '9223372036854775807'

/** Deletes an expired record first, so that the following statements need not check for expiry. */
const END = `
  DELETE FROM holdfast_document WHERE space = ?1 AND key = ?2 AND expires_ms <= ${now}`

/** The bounds are checked without leaving 64 bits. ?5: the addend, ?6 and ?7: the bounds or null. */
const ADD = `
  INSERT INTO holdfast_document (space, key, version)
  SELECT ?1, ?2, ${version('?3')} FROM ${current}
  WHERE NOT ${counted} AND (${held} IS NULL OR ${isNumber})
    AND CASE WHEN ?5 > 0 THEN ${total} <= ${intMax} - ?5 ELSE ${total} >= -${intMax} - ?5 END
    AND ${total} + ?5 >= coalesce(?6, -${intMax}) AND ${total} + ?5 <= coalesce(?7, ${intMax})
  ON CONFLICT (space, key) DO UPDATE SET version = excluded.version`

const SUM = `
  UPDATE holdfast_document SET value = (SELECT CAST(${total} + ?4 AS TEXT) FROM ${current})
  WHERE space = ?1 AND key = ?2 AND version = ${version('?3')}`

const REMEMBER = `
  INSERT INTO holdfast_document_addition (space, key, id, answer, forget_ms)
  SELECT ?1, ?2, ?4, ${held}, ${later('?5')} FROM ${current} WHERE d.version = ${version('?3')}
  ON CONFLICT (space, key, id) DO UPDATE
    SET answer = excluded.answer, forget_ms = excluded.forget_ms`

const ANSWER = `
  SELECT
    CASE WHEN d.version = ${version('?3')} THEN ${held} ELSE (
      SELECT a.answer FROM holdfast_document_addition a
      WHERE a.space = ?1 AND a.key = ?2 AND a.id = ?4 AND a.forget_ms > ${now}) END AS answer,
    ${held} IS NULL OR ${isNumber} AS is_number
  FROM ${current}`

/** The last statement returns the result. */
export function addStatements(
  space: string,
  key: string,
  { by, min, max, id, retainMs = 0 }: Addition,
  behind: number,
): readonly SqlStatement[] {
  const place = [space, key, behind] as const
  return [
    statement(END, space, key),
    statement(ADD, ...place, id ?? null, by, min ?? null, max ?? null),
    statement(SUM, ...place, by),
    ...(id === undefined ? [] : [statement(REMEMBER, ...place, id, retainMs)]),
    statement(ANSWER, ...place, id ?? null),
  ]
}

const SWEEP: readonly string[] = [
  `DELETE FROM holdfast_document WHERE id IN (
     SELECT id FROM holdfast_document WHERE expires_ms <= ${now} ORDER BY expires_ms LIMIT ?1 + 0)`,
  `DELETE FROM holdfast_document_addition WHERE (space, key, id) IN (
     SELECT space, key, id FROM holdfast_document_addition WHERE forget_ms <= ${now}
     ORDER BY forget_ms LIMIT ?1 + 0)`,
]

/** Deletes up to `limit` expired records, and as many expired addition ids. */
export function sweepStatements(limit: number): readonly SqlStatement[] {
  return SWEEP.map((sql) => statement(sql, limit))
}

const due = `
  d.space = ?1 AND d.due_ms <= ${now} AND (d.expires_ms IS NULL OR d.expires_ms > ${now})
  ORDER BY d.due_ms, d.id LIMIT ?2 + 0`

const SHOW_DUE = `
  SELECT d.key, ${held} AS value FROM holdfast_document d ${beside} WHERE ${due}`

const HOLD = `
  UPDATE holdfast_document SET version = ${version('1')}, due_ms = ${later('?3')}
  WHERE id IN (SELECT d.id FROM holdfast_document d WHERE ${due})`

const NEXT_DUE = `
  SELECT min(due_ms) - ${now} AS next_in FROM holdfast_document WHERE space = ?1 AND due_ms IS NOT NULL`

/** Must follow `advanceAndReadCounter(reading, 1)`. All records that are taken get the same version. */
export function takeStatements(
  space: string,
  limit: number,
  holdMs: number,
): readonly SqlStatement[] {
  return [
    statement(SHOW_DUE, space, limit),
    statement(HOLD, space, limit, holdMs),
    statement(NEXT_DUE, space),
  ]
}

const found = `
  SELECT d.key, d.version, ${held} AS value FROM holdfast_document d ${beside}
  WHERE (d.expires_ms IS NULL OR d.expires_ms > ${nowToReaders}) AND d.space = ?4`

export function getStatement(reading: ClockReading, space: string, key: string): SqlStatement {
  return statement(`${found} AND d.key = ?5`, ...clockParameters(reading), space, key)
}

export function listStatement(
  reading: ClockReading,
  space: string,
  after: string,
  limit: number,
): SqlStatement {
  const sql = `${found} AND d.key > ?5 ORDER BY d.key LIMIT ?6 + 0`
  return statement(sql, ...clockParameters(reading), space, after, limit)
}

/** Reads what `holdfast move` has stored about the namespace. */
export function markStatement(namespace: string): SqlStatement {
  const sql = "SELECT value FROM holdfast_document WHERE space = ?1 AND key = 'move'"
  return statement(sql, scopeOf(namespace, ''))
}
