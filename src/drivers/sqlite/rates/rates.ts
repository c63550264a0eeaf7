/**
 * Rates in one SQLite file: one row for each limit that is not full. Each question is one statement; those of a turn share
 * a commit, which does not wait for the disk.
 */
import type { RateAsk, RateCapabilities, RateStore } from '../../../ports/rate-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../runtime/sql.ts'
import { capacityOf } from '../../shared/rates/rate-left.ts'
import { type RateEngine, rateStore, type TakenRates } from '../../shared/rates/rate-store.ts'
import { advanced, now } from '../counter.ts'
import { dueClock } from '../due-clock.ts'

const TAKE = `
  WITH ask AS MATERIALIZED (
    SELECT value ->> 0 AS key, value ->> 1 AS kind, value ->> 2 AS count, value ->> 3 AS every,
      value ->> 4 AS capacity, value ->> 5 AS cost, ${now} AS now
    FROM json_each(?2)),
  old AS MATERIALIZED (
    SELECT a.*, coalesce(r.previous, 0) AS previous,
      coalesce(r.at_ms, 0) / a.every - a.now / a.every AS stretch,
      max(0, a.now - coalesce(r.at_ms, 0)) * a.count AS refill,
      CASE WHEN r.used IS NULL THEN 0 WHEN a.kind = 'b' AND r.every_ms <> a.every
        THEN CAST(1.0 * r.used / r.every_ms * a.every AS INTEGER) ELSE r.used END AS used
    FROM ask a LEFT JOIN holdfast_rate r ON r.namespace = ?1 AND r.key = a.key),
  present AS MATERIALIZED (
    SELECT key, kind, count, every, capacity, cost, now,
      CASE WHEN kind = 'b' THEN max(0, used - refill) WHEN stretch = 0 THEN used ELSE 0 END AS used,
      CASE WHEN kind = 'b' THEN 0 WHEN stretch = 0 THEN previous WHEN stretch = -1 THEN used ELSE 0 END
        AS previous
    FROM old),
  answer AS MATERIALIZED (
    SELECT min(cost * every <= capacity * every - CASE WHEN kind = 'b' THEN used ELSE used * every END
      - CASE WHEN kind = 's' THEN previous * (every - now % every) ELSE 0 END) AS allowed FROM present),
  taken AS MATERIALIZED (
    SELECT p.*, a.allowed,
      p.used + a.allowed * p.cost * CASE WHEN p.kind = 'b' THEN p.every ELSE 1 END AS total
    FROM present p CROSS JOIN answer a)
  INSERT INTO holdfast_rate (namespace, key, at_ms, used, previous, every_ms, allowed, ends_ms)
  SELECT ?1, key, now, total, previous, every, allowed,
    now + CASE WHEN kind = 'b' THEN total / count + 1 ELSE 2 * every END
  FROM taken WHERE true
  ON CONFLICT (namespace, key) DO UPDATE SET at_ms = excluded.at_ms, used = excluded.used,
    previous = excluded.previous, every_ms = excluded.every_ms, allowed = excluded.allowed,
    ends_ms = excluded.ends_ms
  RETURNING key, at_ms, used, previous, allowed`

/** Twice as many as came, so that what is over leaves faster than it comes. */
const FORGET = `
  DELETE FROM holdfast_rate WHERE (namespace, key) IN (
    SELECT namespace, key FROM holdfast_rate WHERE ends_ms <= ${now} ORDER BY ends_ms LIMIT ?1 + 0)`

const capabilities: RateCapabilities = { forgets: 'a power cut takes back the last moments' }
const letterOf = { bucket: 'b', 'fixed-window': 'f', 'sliding-window': 's' } as const

/** The tables must be there: `counterTable` and `rateTables`, as migrations. The file stays open. */
export function sqliteRates(
  file: SqlFile,
  { runtime, namespace }: { readonly runtime: Runtime; readonly namespace: string },
): RateStore {
  const reading = dueClock(runtime.clock)
  const engine: RateEngine = {
    capabilities,
    async take(questions) {
      const taking = questions.map((asks) => {
        return { sql: TAKE, parameters: [namespace, JSON.stringify(asks.map(valuesOf))] }
      })
      const count = 2 * questions.reduce((sum, asks) => sum + asks.length, 0)
      const forget = { sql: FORGET, parameters: [count] }
      const statements = [advanced(reading()), forget, ...taking]
      const { results } = await file.run({ statements, durability: 'relaxed' })
      return questions.map((asks, index) => takenOf(asks, results[index + 2]))
    },
  }
  return rateStore(engine, runtime.timers)
}

function valuesOf(ask: RateAsk): readonly (string | number)[] {
  const { key, algorithm, count, everyMs, cost } = ask
  return [key, letterOf[algorithm], count, everyMs, capacityOf(ask), cost]
}

function takenOf(asks: readonly RateAsk[], result: SqlResult | undefined): TakenRates {
  const rows = new Map((result?.rows ?? []).map((row) => [row.key, row]))
  const states = asks.map(({ key }) => {
    const { at_ms, used, previous } = rows.get(key) ?? {}
    return { nowMs: Number(at_ms), used: Number(used), previous: Number(previous) }
  })
  return { allowed: result?.rows[0]?.allowed === 1, states }
}
