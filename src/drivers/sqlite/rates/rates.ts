/**
 * `RateStore` in one SQLite file, with one row for each limit that has not fully refilled. Each request is one statement.
 * Those of one event loop tick share a commit, which is synced only if it changes a block.
 */
import type { RateAsk, RateCapabilities, RateStore } from '../../../core/ports/rate-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlResult } from '../../../core/runtime/sql.ts'
import { type RateEngine, type RateTakeResult, rateStore } from '../../shared/rates/rate-store.ts'
import { capacityOf, type RateState } from '../../shared/rates/remaining.ts'
import { changesBlock, noCounter, type StepResult } from '../../shared/rates/steps.ts'
import { convertRate, stateAt } from '../../shared/rates/stored-rate.ts'
import { advanceCounter, createDueClock, now } from '../due-clock.ts'
import { stepStatements } from './steps.ts'
import { algorithmCodes, takeStatement } from './take-statement.ts'

type Row = SqlResult['rows'][number]

/** Its limit is twice the number of rows that the batch can add, so that expired rows cannot pile up. */
const DELETE_EXPIRED = `
  DELETE FROM holdfast_rate WHERE (namespace, key) IN (
    SELECT namespace, key FROM holdfast_rate WHERE ends_ms <= ${now} ORDER BY ends_ms LIMIT ?1 + 0)`

const capabilities: RateCapabilities = { forgets: 'a power cut takes back the last moments' }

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
      // The first two results are those of the clock and the cleanup.
      const results = (await file.run({ statements, durability })).results.slice(2)
      return groups.map(({ length }): StepResult => {
        // A request's result is the last row that its statements returned.
        const row = results
          .splice(0, length)
          .flatMap(({ rows }) => rows)
          .at(-1)
        return row ? [Number(row.used), Number(row.ttl_ms), Number(row.window_left_ms)] : noCounter
      })
    },
    async take(requests) {
      const takes = requests.map((limits) => {
        return {
          sql: takeStatement,
          parameters: [namespace, JSON.stringify(limits.map(encodeLimit))],
        }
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

/** Combines a row with its saved row, as `present` does in `take-statement.ts`. */
function withSavedRow(limit: RateAsk, row: Row): RateState {
  if (typeof row.saved !== 'string') return toRateState(limit, row)
  const nowMs = Number(row.now_ms)
  const both: Row[] = [row, { ...row, ...JSON.parse(row.saved) }]
  const withSamePeriod = both.filter(
    (one) => Number(one.ends_ms) > nowMs && Number(one.every_ms) === limit.everyMs,
  )
  const largest = (rows: Row[], field: 'used' | 'previous'): number =>
    Math.max(...rows.map((one) => toRateState(limit, one)[field]))
  return {
    nowMs,
    used: largest(both, 'used'),
    previous: largest(withSamePeriod.length > 0 ? withSamePeriod : both, 'previous'),
  }
}

/** What a row counts now under this limit. It tells a bucket from a window as `isFromBucket` in `take-statement.ts` does. */
function toRateState(limit: RateAsk, row: Row): RateState {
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
