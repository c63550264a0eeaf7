/**
 * Statements that append, read and remove entries of logs in SQLite.
 */
import type { LogEntry } from '../../../core/ports/log-store.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import type { PageRequest, PlacedEntry } from '../../shared/logs/log-engine.ts'
import { now } from '../due-clock.ts'
import { holderClaims } from './group-statements.ts'

/** Reserves ?3 numbers in partition ?2 of log ?1. A new partition starts at 1,024 times the clock, not at 0. */
const RESERVE_NUMBERS = `
  INSERT INTO holdfast_log_partition (log, partition, before_first, last)
  SELECT ?1, ?2, 1024 * clock_ms, 1024 * clock_ms + ?3 FROM holdfast_counter WHERE true
  ON CONFLICT (log, partition) DO UPDATE SET last = last + ?3
  RETURNING last`

/** ?3 is the distance from the entry's number to the last number of this batch. */
const APPEND = `
  INSERT INTO holdfast_log_entry (log, partition, number, appended_ms, id, key, headers, body)
  SELECT ?1, ?2, p.last - ?3, ${now}, ?4, ?5, ?6, ?7
  FROM holdfast_log_partition p WHERE p.log = ?1 AND p.partition = ?2`

const entrySize = 'length(CAST(e.body AS BLOB)) + coalesce(length(e.headers), 0)'

/** ?4 is the most entries and ?5 the size at which the page ends. The recursion reads no body beyond that. */
const READ = `
  WITH RECURSIVE page (last, count, size) AS (
    SELECT min(number) - 1, 0, 0 FROM holdfast_log_entry WHERE log = ?1 AND partition = ?2 AND number > ?3
    UNION ALL
    SELECT e.number, count + 1, size + ${entrySize}
    FROM page CROSS JOIN holdfast_log_entry e ON e.log = ?1 AND e.partition = ?2 AND e.number = last + 1
    WHERE count < ?4 AND size < ?5)
  SELECT number, appended_ms, id, key, headers, body FROM holdfast_log_entry
  WHERE log = ?1 AND partition = ?2 AND number > ?3 AND number <= (SELECT max(last) FROM page) ORDER BY number`

const BEFORE_FIRST = `
  SELECT before_first FROM holdfast_log_partition WHERE log = ?1 AND partition = ?2`

export interface AppendBatch {
  readonly statements: readonly SqlStatement[]
  /** @param lastNumbers the new last number of each touched partition, in the order of the first statements. */
  numbers(lastNumbers: readonly number[]): readonly number[]
  readonly touched: readonly number[]
}

/** Must follow `advanceCounter`. The first statements return the last number of each touched partition. */
export function buildAppendBatch(log: number, entries: readonly PlacedEntry[]): AppendBatch {
  const lengths = new Map<number, number>()
  for (const { partition } of entries) lengths.set(partition, (lengths.get(partition) ?? 0) + 1)
  const touched = [...lengths.keys()]
  const remaining = new Map(lengths)
  const offsets = entries.map(({ partition }) => {
    const next = (remaining.get(partition) ?? 0) - 1
    remaining.set(partition, next)
    return next
  })
  const numbering = touched.map((partition) => {
    return { sql: RESERVE_NUMBERS, parameters: [log, partition, lengths.get(partition) ?? 0] }
  })
  const appending = entries.map(({ partition, entry }, index) => {
    return { sql: APPEND, parameters: [log, partition, offsets[index] ?? 0, ...columns(entry)] }
  })
  return {
    statements: [...numbering, ...appending],
    touched,
    numbers: (lastNumbers) =>
      entries.map(({ partition }, index) => {
        return (lastNumbers[touched.indexOf(partition)] ?? 0) - (offsets[index] ?? 0)
      }),
  }
}

function columns({ id, key, headers, body }: LogEntry): (string | null)[] {
  return [id, key ?? null, headers === undefined ? null : JSON.stringify(headers), body]
}

/** Two statements, which read the number before the partition's first entry ever, and the page. */
export function readStatements(
  log: number,
  { partition, limit, sizeMax }: PageRequest,
  after: number,
): readonly SqlStatement[] {
  return [
    { sql: BEFORE_FIRST, parameters: [log, partition] },
    { sql: READ, parameters: [log, partition, after, limit, sizeMax] },
  ]
}

/**
 * Selects the number before the first entry at or after this time, or else the last number. It is one statement, so that no
 * entry is appended in between and skipped.
 */
export const atSql = `
  SELECT coalesce((
    SELECT number - 1 FROM holdfast_log_entry
    WHERE log = ?1 AND partition = ?2 AND appended_ms >= ?3 ORDER BY appended_ms, number LIMIT 1), (
    SELECT last FROM holdfast_log_partition WHERE log = ?1 AND partition = ?2)) AS number`

export const newestSql = `
  SELECT last AS number FROM holdfast_log_partition WHERE log = ?1 AND partition = ?2`

/** The most entries that one sweep deletes from a partition, so that it holds the write lock only briefly. */
const removedMax = 2_000

/** Deletes the entries beyond `length_max`, and those older than `retain_ms` that every holder group has passed. */
const SWEEP = `
  DELETE FROM holdfast_log_entry WHERE (log, partition, number) IN (
    SELECT e.log, e.partition, e.number
    FROM holdfast_log l CROSS JOIN holdfast_log_partition p ON p.log = l.id
    CROSS JOIN holdfast_log_entry e ON e.log = p.log AND e.partition = p.partition
    WHERE l.id = ?1 AND p.partition = ?2
      AND (e.number <= p.last - l.length_max OR (
        e.appended_ms < ${now} - l.retain_ms AND e.number <= coalesce((
          SELECT min(coalesce(c.position, 0)) FROM ${holderClaims} AND c.partition = ?2), p.last)))
      AND e.number < (
        SELECT min(f.number) + ${removedMax} FROM holdfast_log_entry f
        WHERE f.log = ?1 AND f.partition = ?2))`

/** Must follow `advanceCounter`. */
export function sweepStatements(
  log: number,
  first: number,
  count: number,
): readonly SqlStatement[] {
  return Array.from({ length: count }, (_, index) => {
    return { sql: SWEEP, parameters: [log, first + index] }
  })
}
