/**
 * The statements for records in SQLite. Each write is a few statements. The first makes the conditional change, and the others
 * apply only if they find the version that it assigned.
 *
 * In the writes, ?1 is the space and ?2 the key. A batch first advances `next_number` by its number of writes, so each
 * write knows its version as an offset from that, which most statements take as ?3.
 */
import { type EntryWrite, mayCreate } from '../../../core/ports/data/entry-store.ts'
import type { Addition, RecordWrite } from '../../../core/ports/record-store.ts'
import type { SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { scopeOf } from '../../shared/names.ts'
import { type ClockReading, clockParameters, now, nowForReads } from '../due-clock.ts'

/** The version of this write, which is `offset` below `next_number`. */
const version = (offset: string): string => `(SELECT next_number - ${offset} FROM holdfast_counter)`

const fromNow = (ms: string): string => `${now} + ${ms}`

/** A longer value gets its own row, so that a heartbeat does not rewrite it. */
export const inlineLengthMax = 2_000

const isLive = `(expires_ms IS NULL OR expires_ms > ${now})`

/** ?6 is the value, or null if it is long. */
const UPSERT = `
  INSERT INTO holdfast_document (space, key, version, due_ms, expires_ms, value)
  VALUES (?1, ?2, ${version('?3')}, ${fromNow('?4')}, ${fromNow('?5')}, ?6)
  ON CONFLICT (space, key) DO UPDATE SET version = excluded.version, due_ms = excluded.due_ms,
    expires_ms = excluded.expires_ms, value = excluded.value`

/** An expired record counts as absent and is replaced. */
const CREATE = `${UPSERT}
  WHERE NOT ${isLive}`

const IF_VERSION_MATCHES = ` WHERE space = ?1 AND key = ?2 AND version = ?4 AND ${isLive}`

/** Assigns only the columns that change, because SQLite rewrites an index entry even if its column gets the same value. */
function updateStatement(
  space: string,
  { key, expected, dueInMs, expiresInMs }: RecordWrite,
  offset: number,
  value: string | null | undefined,
): SqlStatement {
  const values: SqlValue[] = [space, key, offset, expected as bigint]
  const bind = (parameter: SqlValue): string => `?${values.push(parameter)}`
  let assignments = ''
  if (dueInMs !== undefined) {
    assignments += `, due_ms = ${fromNow(bind(dueInMs === 'never' ? null : dueInMs))}`
  }
  if (expiresInMs !== undefined) assignments += `, expires_ms = ${fromNow(bind(expiresInMs))}`
  if (value !== undefined) assignments += `, value = ${bind(value)}`
  const sql = `UPDATE holdfast_document SET version = ${version('?3')}${assignments}${IF_VERSION_MATCHES}`
  return { sql, parameters: values }
}

const DELETE = `DELETE FROM holdfast_document${IF_VERSION_MATCHES.replace('?4', '?3')}`

const WRITE_LONG_VALUE = `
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
  offset: number,
): readonly [SqlStatement, ...SqlStatement[]] {
  const { key, expected, value, dueInMs, expiresInMs = null } = write
  const isLong = value !== undefined && value.length > inlineLengthMax
  const inline = isLong ? null : value
  const longValue = isLong ? [statement(WRITE_LONG_VALUE, space, key, offset, value)] : []
  if (expected === 'absent') {
    const dueMs = dueInMs === undefined || dueInMs === 'never' ? null : dueInMs
    return [statement(CREATE, space, key, offset, dueMs, expiresInMs, inline ?? null), ...longValue]
  }
  if (expiresInMs === 0) return [statement(DELETE, space, key, expected)]
  return [updateStatement(space, write, offset, inline), ...longValue]
}

/** ?3 is a version, or 0 for any. */
const IF_EXPECTED = `WHERE space = ?1 AND key = ?2 AND ?3 IN (0, version) AND ${isLive}`
const DELETE_ENTRY = `DELETE FROM holdfast_document ${IF_EXPECTED}`
const UPDATE_ENTRY = `
  UPDATE holdfast_document SET version = ${version('1')}, expires_ms = coalesce(${fromNow('?4')}, expires_ms),
    value = CASE WHEN ?5 = '' THEN value ELSE ?5 END ${IF_EXPECTED}`

/** Must follow `advanceCounter(reading, 1)`. The first statement changes a row if the entry was as expected. */
export function entryStatements(
  space: string,
  write: EntryWrite,
): readonly [SqlStatement, ...SqlStatement[]] {
  const { key, expected, value = '', expiresInMs = null } = write
  const inline = value.length > inlineLengthMax ? null : value
  const longValue = inline === null ? [statement(WRITE_LONG_VALUE, space, key, 1, value)] : []
  if (mayCreate(write)) {
    const sql = expected === 'any' ? UPSERT : CREATE
    return [statement(sql, space, key, 1, null, expiresInMs, inline), ...longValue]
  }
  const target = [space, key, expected === 'present' ? 0 : BigInt(expected)]
  if (expiresInMs === 0) return [statement(DELETE_ENTRY, ...target)]
  return [statement(UPDATE_ENTRY, ...target, expiresInMs, inline), ...longValue]
}

const storedValue = 'coalesce(d.value, v.value)'
const joinLongValue = 'LEFT JOIN holdfast_document_value v ON d.value IS NULL AND v.id = d.id'

/** Canonical decimal digits, within 2^63 either way. */
const isNumber = `(${storedValue} = CAST(CAST(${storedValue} AS INTEGER) AS TEXT)
  AND ${storedValue} <> '-9223372036854775808')`
const isDuplicate = `EXISTS (
  SELECT 1 FROM holdfast_document_addition a
  WHERE a.space = ?1 AND a.key = ?2 AND a.id = ?4 AND a.forget_ms > ${now})`
const total = `coalesce(CAST(${storedValue} AS INTEGER), 0)`
const current = `(SELECT 1) LEFT JOIN holdfast_document d ON d.space = ?1 AND d.key = ?2 ${joinLongValue}`
const intMax = '9223372036854775807'

/** Deletes an expired record first, so that the following statements need not check for expiry. */
const DELETE_IF_EXPIRED = `
  DELETE FROM holdfast_document WHERE space = ?1 AND key = ?2 AND expires_ms <= ${now}`

/**
 * The first step of an addition: it assigns the new version if the addition is allowed. The later steps act only if
 * they find that version. The bounds are checked without leaving 64 bits. ?4: the id, ?5: the addend, ?6 and ?7: the
 * bounds or null.
 */
const ADD = `
  INSERT INTO holdfast_document (space, key, version)
  SELECT ?1, ?2, ${version('?3')} FROM ${current}
  WHERE NOT ${isDuplicate} AND (${storedValue} IS NULL OR ${isNumber})
    AND CASE WHEN ?5 > 0 THEN ${total} <= ${intMax} - ?5 ELSE ${total} >= -${intMax} - ?5 END
    AND ${total} + ?5 >= coalesce(?6, -${intMax}) AND ${total} + ?5 <= coalesce(?7, ${intMax})
  ON CONFLICT (space, key) DO UPDATE SET version = excluded.version`

const SUM = `
  UPDATE holdfast_document SET value = (SELECT CAST(${total} + ?4 AS TEXT) FROM ${current})
  WHERE space = ?1 AND key = ?2 AND version = ${version('?3')}`

const RECORD_ADDITION = `
  INSERT INTO holdfast_document_addition (space, key, id, answer, forget_ms)
  SELECT ?1, ?2, ?4, ${storedValue}, ${fromNow('?5')} FROM ${current} WHERE d.version = ${version('?3')}
  ON CONFLICT (space, key, id) DO UPDATE
    SET answer = excluded.answer, forget_ms = excluded.forget_ms`

/** `answer` is the new sum, or that of an earlier addition with this id, or null if the addition was refused. */
const ADD_RESULT = `
  SELECT
    CASE WHEN d.version = ${version('?3')} THEN ${storedValue} ELSE (
      SELECT a.answer FROM holdfast_document_addition a
      WHERE a.space = ?1 AND a.key = ?2 AND a.id = ?4 AND a.forget_ms > ${now}) END AS answer,
    ${storedValue} IS NULL OR ${isNumber} AS is_number
  FROM ${current}`

/** The last statement returns the result. */
export function addStatements(
  space: string,
  key: string,
  { by, min, max, id, retainMs = 0 }: Addition,
  offset: number,
): readonly SqlStatement[] {
  const target = [space, key, offset] as const
  return [
    statement(DELETE_IF_EXPIRED, space, key),
    statement(ADD, ...target, id ?? null, by, min ?? null, max ?? null),
    statement(SUM, ...target, by),
    ...(id === undefined ? [] : [statement(RECORD_ADDITION, ...target, id, retainMs)]),
    statement(ADD_RESULT, ...target, id ?? null),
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

const SELECT_DUE = `
  SELECT d.key, ${storedValue} AS value FROM holdfast_document d ${joinLongValue} WHERE ${due}`

const HOLD = `
  UPDATE holdfast_document SET version = ${version('1')}, due_ms = ${fromNow('?3')}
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
    statement(SELECT_DUE, space, limit),
    statement(HOLD, space, limit, holdMs),
    statement(NEXT_DUE, space),
  ]
}

const selectLive = `
  SELECT d.key, d.version, ${storedValue} AS value FROM holdfast_document d ${joinLongValue}
  WHERE (d.expires_ms IS NULL OR d.expires_ms > ${nowForReads}) AND d.space = ?4`

export function getStatement(reading: ClockReading, space: string, key: string): SqlStatement {
  return statement(`${selectLive} AND d.key = ?5`, ...clockParameters(reading), space, key)
}

export function listStatement(
  reading: ClockReading,
  space: string,
  after: string,
  limit: number,
): SqlStatement {
  const sql = `${selectLive} AND d.key > ?5 ORDER BY d.key LIMIT ?6 + 0`
  return statement(sql, ...clockParameters(reading), space, after, limit)
}

export function listDueStatement(
  reading: ClockReading,
  space: string,
  prefix: string,
  limit: number,
): SqlStatement {
  const sql = `
    SELECT d.key, d.version, ${storedValue} AS value, d.due_ms - ${nowForReads} AS due_in
    FROM holdfast_document d INDEXED BY holdfast_document_due ${joinLongValue}
    WHERE d.space = ?4 AND d.due_ms IS NOT NULL AND instr(d.key, ?5) = 1
      AND (d.expires_ms IS NULL OR d.expires_ms > ${nowForReads})
    ORDER BY d.due_ms LIMIT ?6 + 0`
  return statement(sql, ...clockParameters(reading), space, prefix, limit)
}

/** Reads what `holdfast move` has stored about the namespace. */
export function moveMarkerStatement(namespace: string): SqlStatement {
  const sql = "SELECT value FROM holdfast_document WHERE space = ?1 AND key = 'move'"
  return statement(sql, scopeOf(namespace, ''))
}
