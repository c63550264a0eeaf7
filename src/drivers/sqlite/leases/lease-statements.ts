/**
 * The statements for leases in SQLite. Uncontended locks are acquired and released many to a statement. A request that this
 * fast path refuses is retried alone, with full support for wait queues, semaphores and readers.
 *
 * The clock is read before the batch is sent. A stale reading is safe: it refuses a name that has just expired, and ends a new
 * lease earlier.
 *
 * `holdfast_lease_holder` has a row for each holder. An exclusive lock uses slot 0, and any other holder uses its token
 * as the slot. `holdfast_lease_place` has a row for each waiter, in the order of `place`. A waiter that was woken has a
 * turn: it must retry before `turn_ms`, or it counts as dead.
 */
import { type LeaseRequest, overtakingMsMax } from '../../../core/ports/lease-store.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { keyRange } from '../key-range.ts'
import { readersMax, turnMs, waitersMax, waiterTtlMs } from './limits.ts'

/** The number of names in one page of a listing, and in one sweep. */
export const pageMax = 1_000

/** A waiter's position is its arrival time in microseconds × `positionStep`. */
const positionStep = 1_024
const arrivalMs = `place / ${positionStep} / 1000.0`
/** Whether later requests must wait behind this waiter. */
const hasPriority = (nowMs: string): string =>
  `(fair = 1 OR ${arrivalMs} < ${nowMs} - ${overtakingMsMax})`

/**
 * Each request is key, attempt, holder and time to live, and gets its own token. The statement changes one row per grant.
 * Returning rows would cost as much as the locks, so `selectGrantedTokens` lists the grants, and only if some were refused.
 */
export function acquireLocks(
  requests: readonly (readonly [string, string, string, number])[],
  nowMs: number,
): SqlStatement {
  return {
    sql: `INSERT INTO holdfast_lease_holder AS held
            (key, slot, token, attempt, holder, until_ms, capacity)
          SELECT value ->> 0, 0, (SELECT last FROM holdfast_lease_token) - one.key,
            value ->> 1, value ->> 2, ?2 + (value ->> 3), 1
          FROM json_each(?1) AS one
          WHERE NOT EXISTS (SELECT 1 FROM holdfast_lease_place AS line
              WHERE line.key = value ->> 0 AND ${hasPriority('?2')})
            AND NOT EXISTS (SELECT 1 FROM holdfast_lease_holder AS other
              WHERE other.key = value ->> 0 AND slot > 0 AND until_ms > ?2)
          ON CONFLICT (key, slot) DO UPDATE SET token = excluded.token, attempt = excluded.attempt,
            holder = excluded.holder, until_ms = excluded.until_ms
          WHERE held.until_ms <= ?2`,
    parameters: [JSON.stringify(requests), nowMs],
  }
}

/** Must directly follow `acquireLocks`. It returns the granted tokens, or no rows if all requests were granted. */
export function selectGrantedTokens(
  requests: readonly (readonly [string, ...unknown[]])[],
): SqlStatement {
  return {
    sql: `SELECT token FROM (SELECT 1 WHERE changes() < ?2) CROSS JOIN holdfast_lease_holder
          WHERE key IN (SELECT value ->> 0 FROM json_each(?1)) AND slot = 0
            AND token > (SELECT last FROM holdfast_lease_token) - ?2`,
    parameters: [JSON.stringify(requests.map(([key]) => [key])), requests.length],
  }
}

const RELEASE = `
  DELETE FROM holdfast_lease_holder
  WHERE key IN (SELECT value ->> 0 FROM json_each(?1))
    AND token IN (SELECT value ->> 1 FROM json_each(?1)) AND until_ms > ?2`

type HeldKey = readonly [key: string, token: number]

/** Returns the tokens that were still held. */
export function releaseLeases(leases: readonly HeldKey[], nowMs: number): SqlStatement {
  return { sql: `${RELEASE} RETURNING token`, parameters: [JSON.stringify(leases), nowMs] }
}

/** Rolls the batch back unless all leases were held. That costs half as much as returning their tokens. */
export function releaseAllOrNone(leases: readonly HeldKey[], nowMs: number): SqlStatement {
  return { sql: RELEASE, parameters: [JSON.stringify(leases), nowMs], expect: leases.length }
}

/**
 * Gives the first waiter of each name its turn, if there is room for it. Each entry starts with the key. Returns the key,
 * attempt and turn deadline of the waiters to wake.
 */
export function beginTurns(
  entries: readonly (readonly [string, ...unknown[]])[],
  nowMs: number,
): SqlStatement {
  return {
    sql: `UPDATE holdfast_lease_place AS head SET turn_ms = ?2 + ${turnMs}
          WHERE turn_ms IS NULL
            AND place IN (
              SELECT min(line.place) FROM json_each(?1) AS one
              JOIN holdfast_lease_place AS line ON line.key = value ->> 0
              WHERE until_ms > ?2 AND (turn_ms IS NULL OR turn_ms > ?2) GROUP BY line.key)
            AND (${hasCapacityFor('head.capacity')}
                 FROM holdfast_lease_holder AS held WHERE held.key = head.key AND until_ms > ?2)
          RETURNING key, attempt, turn_ms`,
    parameters: [JSON.stringify(entries), nowMs],
  }
}

/** A name used in two ways never has more holders than the smallest capacity among them. */
const hasCapacityFor = (capacity: string): string =>
  `SELECT count(*) < min(${capacity}, coalesce(min(held.capacity), ${capacity}))`

export interface KeyedRequest extends LeaseRequest {
  readonly key: string
}

/**
 * After a missed turn, all other waiters get a turn at once. Live ones retry and keep their positions, while the dead are all
 * removed together. Returns the same rows as `beginTurns`.
 */
export function probeWaiters(key: string, nowMs: number): SqlStatement {
  return {
    sql: `UPDATE holdfast_lease_place SET turn_ms = ?2 + ${turnMs}
          WHERE key = ?1 AND turn_ms IS NULL
            AND EXISTS (SELECT 1 FROM holdfast_lease_place WHERE key = ?1 AND turn_ms <= ?2)
          RETURNING key, attempt, turn_ms`,
    parameters: [key, nowMs],
  }
}

/** The last result is that of `acquireResultSql`. The first and the second to last list the waiters to wake. */
export function acquireStatements(request: KeyedRequest, nowMs: number): readonly SqlStatement[] {
  const { key, attemptId, ttlMs, holder = '', shared, line } = request
  const capacity = shared ? readersMax : (request.capacity ?? 1)
  const isFair = line?.fair === true || shared !== undefined
  const statements: SqlStatement[] = [
    probeWaiters(key, nowMs),
    {
      // Live waiters retry when a lease expires, so a lease that expired a turn ago shows that they are gone.
      sql: `DELETE FROM holdfast_lease_place
            WHERE key = ?1 AND attempt <> ?2 AND (until_ms <= ?3 OR turn_ms <= ?3
              OR fair = 0 AND EXISTS (SELECT 1 FROM holdfast_lease_holder AS held
                WHERE held.key = ?1 AND held.until_ms <= ?3 - ${turnMs}))`,
      parameters: [key, attemptId, nowMs],
    },
    {
      sql: 'DELETE FROM holdfast_lease_holder WHERE key = ?1 AND until_ms <= ?2',
      parameters: [key, nowMs],
    },
    { sql: grantSql, parameters: [key, attemptId, holder, nowMs + ttlMs, capacity, nowMs] },
  ]
  if (line) {
    const waiterValues = [key, attemptId, isFair ? 1 : 0, capacity, nowMs, waitersMax]
    statements.push({ sql: enqueueSql, parameters: waiterValues })
  }
  statements.push(
    {
      sql: `DELETE FROM holdfast_lease_place WHERE key = ?1 AND attempt = ?2 AND ${isHeld}`,
      parameters: [key, attemptId],
    },
    beginTurns([[key]], nowMs),
    { sql: acquireResultSql, parameters: [key, attemptId, nowMs] },
  )
  return statements
}

const isHeld = `EXISTS (
  SELECT 1 FROM holdfast_lease_holder AS mine WHERE mine.key = ?1 AND mine.attempt = ?2)`
const ownPosition = 'SELECT place FROM holdfast_lease_place WHERE key = ?1 AND attempt = ?2'

/**
 * Grants the lease if there is room and no waiter with priority is ahead. ?1 to ?6: key, attempt, holder, end,
 * capacity, now.
 */
const grantSql = `
  INSERT INTO holdfast_lease_holder (key, slot, token, attempt, holder, until_ms, capacity)
  SELECT ?1, CASE ?5 WHEN 1 THEN 0 ELSE last END, last, ?2, ?3, ?4, ?5 FROM holdfast_lease_token
  WHERE NOT ${isHeld}
    AND (${hasCapacityFor('?5')} FROM holdfast_lease_holder AS held WHERE held.key = ?1)
    AND NOT EXISTS (SELECT 1 FROM holdfast_lease_place AS ahead
      WHERE ahead.key = ?1 AND ${hasPriority('?6')} AND ahead.attempt <> ?2
        AND ahead.place < coalesce((${ownPosition}), 9223372036854775807))`

/**
 * Adds a waiter, or renews it, since a retry shows that it is alive. If it was refused during its turn, it gets another
 * later. ?1 to ?6: key, attempt, whether it is fair, capacity, now, the most waiters.
 */
const enqueueSql = `
  INSERT INTO holdfast_lease_place (place, key, attempt, fair, capacity, until_ms)
  SELECT ${positionStep} * max(CAST(?5 * 1000 AS INTEGER),
      coalesce((SELECT max(place) FROM holdfast_lease_place), 0) / ${positionStep} + 1),
    ?1, ?2, ?3, ?4, ?5 + ${waiterTtlMs}
  WHERE NOT ${isHeld}
    AND (EXISTS (${ownPosition})
      OR (SELECT count(*) FROM holdfast_lease_place WHERE key = ?1) < ?6)
  ON CONFLICT (key, attempt) DO UPDATE SET until_ms = excluded.until_ms, turn_ms = NULL`

/**
 * The attempt's lease, if it has one; when the first lease and the first turn end; and whether it is in the wait queue.
 */
const acquireResultSql = `
  SELECT
    (SELECT token FROM holdfast_lease_holder WHERE key = ?1 AND attempt = ?2) AS token,
    (SELECT until_ms FROM holdfast_lease_holder WHERE key = ?1 AND attempt = ?2) AS until_ms,
    (SELECT min(until_ms) FROM holdfast_lease_holder WHERE key = ?1) AS free_ms,
    (SELECT min(turn_ms) FROM holdfast_lease_place WHERE key = ?1 AND turn_ms > ?3) AS turn_ms,
    EXISTS (${ownPosition}) AS stands`

/** Selects the earliest turn deadline among the woken waiters, if there are any. */
export function selectPendingTurn(key: string): SqlStatement {
  const sql = 'SELECT min(turn_ms) AS turn_ms FROM holdfast_lease_place WHERE key = ?1'
  return { sql, parameters: [key] }
}

/** Removes the waiters that have missed their turn or have expired. */
export function deleteDeadWaiters(key: string, nowMs: number): SqlStatement {
  return {
    sql: `DELETE FROM holdfast_lease_place
          WHERE key = ?1 AND (until_ms <= ?2 OR turn_ms <= ?2)`,
    parameters: [key, nowMs],
  }
}

export function renewLease(key: string, token: number, nowMs: number, ttlMs: number): SqlStatement {
  return {
    sql: `UPDATE holdfast_lease_holder SET until_ms = max(until_ms, ?3 + ?4)
          WHERE key = ?1 AND token = ?2 AND until_ms > ?3 RETURNING until_ms`,
    parameters: [key, token, nowMs, ttlMs],
  }
}

export function withdrawStatements(key: string, attemptId: string): readonly SqlStatement[] {
  return ['holdfast_lease_place', 'holdfast_lease_holder'].map((table) => ({
    sql: `DELETE FROM ${table} WHERE key = ?1 AND attempt = ?2`,
    parameters: [key, attemptId],
  }))
}

export function evictHolders(key: string, nowMs: number): SqlStatement {
  return {
    sql: 'DELETE FROM holdfast_lease_holder WHERE key = ?1 AND until_ms > ?2',
    parameters: [key, nowMs],
  }
}

export function readHolders(key: string, nowMs: number): SqlStatement {
  return {
    sql: `SELECT token, holder, until_ms FROM holdfast_lease_holder
          WHERE key = ?1 AND until_ms > ?2 ORDER BY token DESC`,
    parameters: [key, nowMs],
  }
}

export function readWaiters(key: string, nowMs: number): SqlStatement {
  return {
    sql: `SELECT CASE place % ${positionStep} WHEN 0 THEN max(0, round(?2 - ${arrivalMs})) END AS waited_ms
          FROM holdfast_lease_place WHERE key = ?1 AND until_ms > ?2 ORDER BY place`,
    parameters: [key, nowMs],
  }
}

export function listKeys(prefix: string, after: string, nowMs: number): SqlStatement {
  const { from, before } = keyRange(prefix)
  return {
    sql: `SELECT DISTINCT key FROM holdfast_lease_holder
          WHERE key >= ?1 AND key < ?2 AND key > ?3 AND until_ms > ?4
          ORDER BY key LIMIT ${pageMax}`,
    parameters: [from, before, after, nowMs],
  }
}

/** Deletes the expired leases among the next names after `after`, and all expired waiters. The first result is the next cursor. */
export function sweepStatements(after: string, nowMs: number): readonly SqlStatement[] {
  const last = `SELECT max(key) FROM (
    SELECT key FROM holdfast_lease_holder WHERE key > ?1 ORDER BY key LIMIT ${pageMax})`
  return [
    { sql: `SELECT (${last}) AS last`, parameters: [after] },
    {
      sql: `DELETE FROM holdfast_lease_holder
            WHERE key > ?1 AND key <= (${last}) AND until_ms <= ?2`,
      parameters: [after, nowMs],
    },
    { sql: 'DELETE FROM holdfast_lease_place WHERE until_ms <= ?1', parameters: [nowMs] },
  ]
}
