/**
 * The statement that checks the limits of one request, and charges all of them or none. A batch cannot branch, so the whole
 * decision is a chain of common table expressions, each of which is a constant here. Their arithmetic is that of
 * `shared/rates/stored-rate.ts`, which also explains saved rows.
 *
 * In a window, `used` counts the calls of the current window and `previous` those of the one before. In a bucket, `used` is
 * the missing tokens times the period, so that it stays an integer and falls by `count` in each millisecond. A row does not
 * name its algorithm: one that lives for exactly two periods is a window.
 *
 * The comments stand outside the SQL, because a text of over 10,000 characters is sent to the thread of the file with every call.
 */
import { blockKeyOf } from '../../shared/rates/steps.ts'
import { now } from '../due-clock.ts'

export const algorithmCodes = { bucket: 'b', 'fixed-window': 'f', 'sliding-window': 's' } as const

const isBucket = "kind = 'b'"
/** The units of `used` that one call takes under the requested limit. */
const unitsPerCall = `iif(${isBucket}, every, 1)`

/** When the block of the key in this table ends, or 0. */
const blockEndOf = (table: string): string =>
  `coalesce((SELECT b.ends_ms FROM holdfast_rate b WHERE b.namespace = ?1 AND b.key = '${blockKeyOf('')}' || ${table}.key), 0)`

/** One row for each limit of the request. `kind` is one of `algorithmCodes`, and `every` is the period. */
const requested = `requested AS MATERIALIZED (
    SELECT value ->> 0 AS key, value ->> 1 AS kind, value ->> 2 AS count, value ->> 3 AS every,
      value ->> 4 AS capacity, value ->> 5 AS cost, ${now} AS now
    FROM json_each(?2))`

/**
 * Each limit with its own row, or with nulls if it has none, and once more with its saved row if it has one. A saved row has
 * the empty namespace, and the real one in its key.
 */
const found = `found AS (
    SELECT a.*, 0 AS is_saved, r.at_ms, r.used, r.previous, r.every_ms, r.ends_ms
    FROM requested a LEFT JOIN holdfast_rate r ON r.namespace = ?1 AND r.key = a.key AND r.ends_ms > a.now
    UNION ALL SELECT a.*, 1, r.at_ms, r.used, r.previous, r.every_ms, r.ends_ms
    FROM requested a CROSS JOIN holdfast_rate r ON r.namespace = '' AND r.key = json_array(?1, a.key) AND r.ends_ms > a.now)`

/** Earlier releases could give a bucket the lifetime of a window. The limit that wrote it still recognizes it. */
const isOwnBucket = `${isBucket} AND every_ms = every AND ends_ms - at_ms = used / count + 1`
/** Must agree with `toRateState` in `rates.ts`. */
const isFromBucket = `ends_ms - at_ms <> 2 * every_ms OR ${isOwnBucket}`

/** Replaces the nulls, and adds `per_call`: the units of `used` that one call took when the row was written. */
const stored = `stored AS MATERIALIZED (
    SELECT key, kind, count, every, capacity, cost, now, is_saved, every_ms, ends_ms,
      coalesce(at_ms, 0) AS at_ms, coalesce(used, 0) AS used, coalesce(previous, 0) AS previous,
      CASE WHEN ${isFromBucket} THEN every_ms ELSE 1 END AS per_call
    FROM found)`

/** Rounds up to whole calls. */
const usedAsWindow = 'min(count, (used + per_call - 1) / per_call)'
const usedAsBucket =
  'min(capacity * every, iif(per_call = every, used, CAST(1.0 * used / per_call * every AS INTEGER)))'

/**
 * Converts each row to the units of the requested limit, and caps it at that limit's capacity. `window_offset` is 0 if the
 * row was written in the current window, and -1 if in the one before. `refill` is what a bucket has regained since.
 */
const converted = `converted AS (
    SELECT key, kind, count, every, capacity, cost, now, every_ms, min(count, previous) AS previous,
      at_ms / every - now / every AS window_offset, max(0, now - at_ms) * count AS refill,
      CASE WHEN kind <> 'b' THEN ${usedAsWindow} ELSE ${usedAsBucket} END AS used
    FROM stored)`

const usedNow = `CASE WHEN ${isBucket} THEN max(0, used - refill) WHEN window_offset = 0 THEN used ELSE 0 END`
const previousNow = `CASE WHEN ${isBucket} THEN 0 WHEN window_offset = 0 THEN previous WHEN window_offset = -1 THEN used ELSE 0 END`

/**
 * One row for each limit again, with what still counts now: the larger of its own row and its saved row. If only one of them
 * has the requested period, that gives the previous window, or the same calls would count in both windows.
 */
const present = `present AS MATERIALIZED (
    SELECT key, kind, count, every, capacity, cost, now,
      max(${usedNow}) AS used,
      coalesce(max(${previousNow}) FILTER (WHERE every_ms = every), max(${previousNow})) AS previous
    FROM converted GROUP BY key)`

// Room is measured in calls times the period, so that it needs no fractions.
const takenByCurrent = `CASE WHEN ${isBucket} THEN used ELSE used * every END`
/** A sliding window also counts the part of the previous window that it still covers. */
const takenByPrevious = "CASE WHEN kind = 's' THEN previous * (every - now % every) ELSE 0 END"
const hasRoom = `cost * every <= capacity * every - ${takenByCurrent} - ${takenByPrevious}`

/** A single row: whether every limit has room and is not blocked. */
const answer = `answer AS MATERIALIZED (
    SELECT min(${hasRoom} AND ${blockEndOf('present')} <= now) AS allowed FROM present)`

/** Adds the calls that each limit is charged: its cost, or 0 if the request is refused. */
const taken = `taken AS MATERIALIZED (
    SELECT p.*, a.allowed, p.cost * a.allowed AS consumed
    FROM present p CROSS JOIN answer a)`

/** A bucket's row ends just after it is full again, and a millisecond later if it would otherwise look like a window. */
const bucketEnd = 'now + total / count + iif(total / count + 1 = 2 * every, 2, 1)'

/**
 * The new row of each limit. It is written even if nothing was consumed, so that `RETURNING` reports the limit. Its `ends_ms`
 * is then 0, so a new row has already expired, and an existing one is kept by `updateIfConsumed`.
 */
const newRows = `SELECT ?1, key, now, total, previous, every, allowed,
    CASE WHEN consumed = 0 THEN 0 WHEN ${isBucket} THEN ${bucketEnd} ELSE now + 2 * every END
  FROM (SELECT *, used + consumed * ${unitsPerCall} AS total FROM taken)`

/** The row has another period or kind of algorithm than the requested limit, or exceeds its capacity. */
const isLossy = `every_ms <> every OR per_call <> ${unitsPerCall} OR used > capacity * per_call OR previous > count`

/** Copies of the rows that are about to be overwritten with a loss of information. */
const rowsToSave = `SELECT '', json_array(?1, key), at_ms, used, previous, every_ms, allowed, ends_ms FROM stored, answer
  WHERE allowed AND cost > 0 AND used > 0 AND NOT is_saved AND (${isLossy})`

/** A call that consumes nothing leaves the count as it is, because processes with another rule may rely on it. */
const updateIfConsumed = ['at_ms', 'used', 'previous', 'every_ms', 'ends_ms']
  .map((column) => `${column} = iif(excluded.ends_ms = 0, ${column}, excluded.${column})`)
  .join(', ')

const savedRowAsJson = `(SELECT json_object('at_ms', s.at_ms, 'used', s.used, 'previous', s.previous, 'every_ms', s.every_ms, 'ends_ms', s.ends_ms)
      FROM holdfast_rate s WHERE s.namespace = '' AND s.key = json_array(?1, holdfast_rate.key))`

/**
 * ?1 is the namespace, and ?2 the limits as JSON. It returns each written row as it is now stored, which after a refusal is
 * unconverted. The rows that it has saved are among them, with the empty namespace.
 */
export const takeStatement: string = `
  WITH ${requested}, ${found}, ${stored}, ${converted}, ${present}, ${answer}, ${taken}
  INSERT INTO holdfast_rate (namespace, key, at_ms, used, previous, every_ms, allowed, ends_ms)
  ${newRows}
  UNION ALL ${rowsToSave}
  ON CONFLICT (namespace, key) DO UPDATE SET allowed = excluded.allowed, ${updateIfConsumed}
  RETURNING namespace, key, at_ms, used, previous, every_ms, ends_ms, allowed, ${now} AS now_ms,
    ${blockEndOf('holdfast_rate')} AS block_ends_ms,
    ${savedRowAsJson} AS saved`
