/**
 * `RateStore` in one SQLite file, with one row for each limit that has not fully refilled. Each request is one statement.
 * Those of one event loop tick share a commit, which is synced only if it changes a block.
 */
import type { RateAsk, RateCapabilities, RateStore } from '../../../core/ports/rate-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../core/runtime/sql.ts'
import { type RateEngine, type RateTakeResult, rateStore } from '../../shared/rates/rate-store.ts'
import { capacityOf, type RateState } from '../../shared/rates/remaining.ts'
import { blockKeyOf, changesBlock, noCounter, type StepResult } from '../../shared/rates/steps.ts'
import { convertRate, stateAt } from '../../shared/rates/stored-rate.ts'
import { advanceCounter, createDueClock, now } from '../due-clock.ts'
import { stepStatements } from './steps.ts'

/** A call that consumes nothing leaves the count as it is, because processes with another rule may rely on it. */
const updateIfConsumed = ['at_ms', 'used', 'previous', 'every_ms', 'ends_ms']
  .map((column) => `${column} = iif(excluded.ends_ms = 0, ${column}, excluded.${column})`)
  .join(', ')

const previousWindow =
  "CASE WHEN kind = 'b' THEN 0 WHEN stretch = 0 THEN previous WHEN stretch = -1 THEN used ELSE 0 END"

const blockEndOf = (table: string): string =>
  `coalesce((SELECT b.ends_ms FROM holdfast_rate b WHERE b.namespace = ?1 AND b.key = '${blockKeyOf('')}' || ${table}.key), 0)`

/**
 * Checks the limits of one request, and charges all of them or none. ?1 is the namespace, and ?2 the limits as JSON.
 * `stored-rate.ts` explains the stored form and the saved rows, which have an empty namespace here. The steps are:
 * - `ask`: the limits. `kind` is `b` for a bucket, and `f` or `s` for a fixed or sliding window.
 * - `found`: the row of each limit, if any, and its saved row.
 * - `stored`: adds `per_call`, the units of `used` that one call takes. It tells a bucket from a window as
 *   `toRateState` does.
 * - `old`: converts `used` to the limit's own rule. `stretch` is 0 if the row is of the current window, and -1 if of
 *   the one before.
 * - `present`: what still counts now, by the larger of the two rows.
 * - `answer`: whether every limit has room and is not blocked.
 *
 * The insert writes each limit's row, so that `RETURNING` reports it. An `ends_ms` of 0 marks a row of which nothing
 * was consumed. A bucket's lifetime avoids two periods exactly, which would make it a window. The second half of the
 * union saves the rows whose conversion has lost information.
 */
const TAKE = `
  WITH ask AS MATERIALIZED (
    SELECT value ->> 0 AS key, value ->> 1 AS kind, value ->> 2 AS count, value ->> 3 AS every,
      value ->> 4 AS capacity, value ->> 5 AS cost, ${now} AS now
    FROM json_each(?2)),
  found AS (
    SELECT a.*, 0 AS is_saved, r.at_ms, r.used, r.previous, r.every_ms, r.ends_ms
    FROM ask a LEFT JOIN holdfast_rate r ON r.namespace = ?1 AND r.key = a.key AND r.ends_ms > a.now
    UNION ALL SELECT a.*, 1, r.at_ms, r.used, r.previous, r.every_ms, r.ends_ms
    FROM ask a CROSS JOIN holdfast_rate r ON r.namespace = '' AND r.key = json_array(?1, a.key) AND r.ends_ms > a.now),
  stored AS MATERIALIZED (
    SELECT key, kind, count, every, capacity, cost, now, is_saved, every_ms, ends_ms,
      coalesce(at_ms, 0) AS at_ms, coalesce(used, 0) AS used, coalesce(previous, 0) AS previous,
      CASE WHEN ends_ms - at_ms <> 2 * every_ms OR kind = 'b' AND every_ms = every AND ends_ms - at_ms = used / count + 1
        THEN every_ms ELSE 1 END AS per_call
    FROM found),
  old AS (
    SELECT key, kind, count, every, capacity, cost, now, every_ms, min(count, previous) AS previous,
      at_ms / every - now / every AS stretch, max(0, now - at_ms) * count AS refill,
      CASE WHEN kind <> 'b' THEN min(count, (used + per_call - 1) / per_call)
        ELSE min(capacity * every, iif(per_call = every, used, CAST(1.0 * used / per_call * every AS INTEGER)))
        END AS used
    FROM stored),
  present AS MATERIALIZED (
    SELECT key, kind, count, every, capacity, cost, now,
      max(CASE WHEN kind = 'b' THEN max(0, used - refill) WHEN stretch = 0 THEN used ELSE 0 END) AS used,
      coalesce(max(${previousWindow}) FILTER (WHERE every_ms = every), max(${previousWindow})) AS previous
    FROM old GROUP BY key),
  answer AS MATERIALIZED (
    SELECT min(cost * every <= capacity * every - CASE WHEN kind = 'b' THEN used ELSE used * every END
      - CASE WHEN kind = 's' THEN previous * (every - now % every) ELSE 0 END
      AND ${blockEndOf('present')} <= now) AS allowed FROM present),
  taken AS MATERIALIZED (
    SELECT p.*, a.allowed,
      p.cost * a.allowed AS consumed
    FROM present p CROSS JOIN answer a)
  INSERT INTO holdfast_rate (namespace, key, at_ms, used, previous, every_ms, allowed, ends_ms)
  SELECT ?1, key, now, total, previous, every, allowed,
    CASE WHEN consumed = 0 THEN 0 WHEN kind = 'b' THEN now + total / count + iif(total / count + 1 = 2 * every, 2, 1)
      ELSE now + 2 * every END
  FROM (SELECT *, used + consumed * iif(kind = 'b', every, 1) AS total FROM taken)
  UNION ALL SELECT '', json_array(?1, key), at_ms, used, previous, every_ms, allowed, ends_ms FROM stored, answer
  WHERE allowed AND cost > 0 AND used > 0 AND NOT is_saved AND (every_ms <> every OR per_call <> iif(kind = 'b', every, 1)
    OR used > capacity * per_call OR previous > count)
  ON CONFLICT (namespace, key) DO UPDATE SET allowed = excluded.allowed, ${updateIfConsumed}
  RETURNING namespace, key, at_ms, used, previous, every_ms, ends_ms, allowed, ${now} AS now_ms,
    ${blockEndOf('holdfast_rate')} AS block_ends_ms,
    (SELECT json_object('at_ms', s.at_ms, 'used', s.used, 'previous', s.previous, 'every_ms', s.every_ms, 'ends_ms', s.ends_ms)
      FROM holdfast_rate s WHERE s.namespace = '' AND s.key = json_array(?1, holdfast_rate.key)) AS saved`

/** Its limit is twice the number of rows that the batch can add, so that expired rows cannot pile up. */
const DELETE_EXPIRED = `
  DELETE FROM holdfast_rate WHERE (namespace, key) IN (
    SELECT namespace, key FROM holdfast_rate WHERE ends_ms <= ${now} ORDER BY ends_ms LIMIT ?1 + 0)`

const capabilities: RateCapabilities = { forgets: 'a power cut takes back the last moments' }
const algorithmCodes = { bucket: 'b', 'fixed-window': 'f', 'sliding-window': 's' } as const

/** The file must have `002-counter.sql` and `002-rates.sql` among its migrations. The store does not close the file. */
export function sqliteRates(
  file: SqlFile,
  { runtime, namespace }: { readonly runtime: Runtime; readonly namespace: string },
): Required<Omit<RateStore, 'prepare' | 'queueProgress'>> {
  const readClock = createDueClock(runtime.clock)
  const engine: RateEngine = {
    capabilities,
    async apply(requests) {
      const groups = requests.map((steps) =>
        steps.flatMap((step) => stepStatements(namespace, step)),
      )
      const cleanup = { sql: DELETE_EXPIRED, parameters: [2 * requests.length] }
      const statements = [advanceCounter(readClock()), cleanup, ...groups.flat()]
      const durability = requests.some(changesBlock) ? 'full' : 'relaxed'
      const results = (await file.run({ statements, durability })).results.slice(2)
      return groups.map(({ length }): StepResult => {
        const row = results
          .splice(0, length)
          .flatMap(({ rows }) => rows)
          .at(-1)
        return row ? [Number(row.used), Number(row.ttl_ms), Number(row.window_left_ms)] : noCounter
      })
    },
    async take(requests) {
      const takes = requests.map((limits) => {
        return { sql: TAKE, parameters: [namespace, JSON.stringify(limits.map(encodeLimit))] }
      })
      const count = 2 * requests.reduce((sum, limits) => sum + limits.length, 0)
      const cleanup = { sql: DELETE_EXPIRED, parameters: [count] }
      const statements = [advanceCounter(readClock()), cleanup, ...takes]
      const { results } = await file.run({ statements, durability: 'relaxed' })
      return requests.map((limits, index) => toTakeResult(limits, results[index + 2]))
    },
  }
  return rateStore(engine, runtime.timers)
}

function encodeLimit(limit: RateAsk): readonly (string | number)[] {
  const { key, algorithm, count, everyMs, cost } = limit
  return [key, algorithmCodes[algorithm], count, everyMs, capacityOf(limit), cost]
}

function toTakeResult(limits: readonly RateAsk[], result: SqlResult | undefined): RateTakeResult {
  const own = (result?.rows ?? []).filter(({ namespace }) => namespace !== '')
  const rows = new Map(own.map((row) => [row.key, row]))
  const states = limits.map((limit) => {
    const row = rows.get(limit.key) ?? {}
    const { nowMs, used, previous } = withSavedRow(limit, row)
    return { nowMs, used, previous, blockedMs: Number(row.block_ends_ms) - nowMs }
  })
  return { allowed: result?.rows[0]?.allowed === 1, states }
}

/** Combines a row with its saved row, as `present` does in the statement. */
function withSavedRow(limit: RateAsk, row: SqlResult['rows'][number]): RateState {
  if (typeof row.saved !== 'string') return toRateState(limit, row)
  const nowMs = Number(row.now_ms)
  const both: (typeof row)[] = [row, { ...row, ...JSON.parse(row.saved) }]
  const inPeriod = both.filter(
    (one) => Number(one.ends_ms) > nowMs && Number(one.every_ms) === limit.everyMs,
  )
  const largest = (rows: typeof both, field: 'used' | 'previous'): number =>
    Math.max(...rows.map((one) => toRateState(limit, one)[field]))
  return {
    nowMs,
    used: largest(both, 'used'),
    previous: largest(inPeriod.length > 0 ? inPeriod : both, 'previous'),
  }
}

/** Earlier releases could give a bucket the lifetime of a window. Its own rule still recognizes it. */
function toRateState(limit: RateAsk, row: SqlResult['rows'][number]): RateState {
  const nowMs = Number(row.now_ms)
  const atMs = Number(row.at_ms)
  const endsMs = Number(row.ends_ms)
  if (endsMs <= nowMs) return stateAt(nowMs, limit, undefined)
  const used = Number(row.used)
  const unitMs = Number(row.every_ms)
  const isOwnBucket =
    limit.algorithm === 'bucket' &&
    unitMs === limit.everyMs &&
    endsMs - atMs === Math.floor(used / limit.count) + 1
  const fromBucket = endsMs - atMs !== 2 * unitMs || isOwnBucket
  return stateAt(
    nowMs,
    limit,
    convertRate(limit, [atMs, used, Number(row.previous), unitMs], fromBucket),
  )
}
