/**
 * The statements for refunds, resets, blocks and hit counters in SQLite. A counter has its hits in `used`, and while it is
 * frozen the end of its window in `previous`.
 */
import { rateDurationMaxMs } from '../../../core/ports/rate-store.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import type { RateStep } from '../../shared/rates/steps.ts'
import { now } from '../due-clock.ts'

const ownRow = 'namespace = ?1 AND key = ?2'
const savedRow = "namespace = '' AND key = json_array(?1, ?2)"
const isLive = `ends_ms > ${now}`
const counter = `used, ends_ms - ${now} AS ttl_ms, iif(previous = 0, -1, max(0, previous - ${now})) AS window_left_ms`
const upsert = `
  INSERT INTO holdfast_rate (namespace, key, at_ms, used, previous, every_ms, allowed, ends_ms)
  VALUES (?1, ?2, 0, 1, 0, 1, 0, ${now} + ?3) ON CONFLICT (namespace, key) DO UPDATE SET`

const BLOCK = `${upsert} ends_ms = max(ends_ms, excluded.ends_ms)`
const HIT = `${upsert} used = iif(${isLive}, used + (previous = 0), 1), previous = iif(${isLive}, previous, 0),
  ends_ms = iif(${isLive}, ends_ms, excluded.ends_ms) RETURNING ${counter}`
const PENALIZE = `
  UPDATE holdfast_rate SET previous = iif(?3 = 'freeze', ends_ms, 0),
    ends_ms = ${now} + min(${rateDurationMaxMs}, ?5 * iif(?3 = 'double', 1 << min(42, used - ?4 - 1), 1))
  WHERE ${ownRow} AND used > ?4 AND previous = 0 RETURNING ${counter}`
const byKey = {
  read: `SELECT ${counter} FROM holdfast_rate WHERE ${ownRow} AND ${isLive}`,
  undo: `UPDATE holdfast_rate SET used = max(0, used - (previous = 0)) WHERE ${ownRow} AND ${isLive} RETURNING ${counter}`,
  clear: `DELETE FROM holdfast_rate WHERE ${ownRow} OR ${savedRow}`,
}

/** Follows `refundRate` in `stored-rate.ts`. */
const REFUND = `
  UPDATE holdfast_rate SET (at_ms, used, previous, ends_ms) = (
    SELECT new_ms, rest + padding, max(0, previous - max(0, ?6 - used)), ends_ms + (is_bucket AND ends_ms - new_ms = 2 * every_ms)
    FROM (SELECT *, at_ms - CAST(padding * (1.0 * ?4 / every_ms) / ?5 AS INTEGER) AS new_ms
      FROM (SELECT *, iif(is_bucket AND rest > 0, max(0, every_ms - rest), 0) AS padding
        FROM (SELECT *, max(0, used - ?6 * iif(is_bucket, every_ms, 1)) AS rest
          FROM (SELECT ends_ms - at_ms <> 2 * every_ms
            OR ?3 = 'refund-bucket' AND every_ms = ?4 AND ends_ms - at_ms = used / CAST(?5 AS INTEGER) + 1 AS is_bucket)))))
  WHERE ${ownRow} OR ${savedRow} AND every_ms = ?4`

/** The last row that they return is the step's result. */
export function stepStatements(namespace: string, step: RateStep): SqlStatement[] {
  const [kind, key, durationMs, limit, amount] = step
  const statement = (sql: string, ...values: (string | number)[]): SqlStatement => ({
    sql,
    parameters: [namespace, key, ...values],
  })
  if (kind === 'read' || kind === 'undo' || kind === 'clear') return [statement(byKey[kind])]
  if (kind === 'block') return [statement(BLOCK, durationMs)]
  if (kind.startsWith('refund')) return [statement(REFUND, kind, durationMs, limit, amount)]
  const hit = statement(HIT, durationMs)
  return kind === 'hit' ? [hit] : [hit, statement(PENALIZE, kind, limit, amount)]
}
