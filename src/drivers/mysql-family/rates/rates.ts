/**
 * `RateStore` on MySQL and MariaDB, with one row for each limit that has not fully refilled. The requests of one event loop
 * tick are one commit.
 */
import type { RateAsk, RateStore } from '../../../core/ports/rate-store.ts'
import { splitOnRefusal } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { scopeOf } from '../../shared/names.ts'
import { orderTakes, type RateEngine, rateStore } from '../../shared/rates/rate-store.ts'
import { capacityOf } from '../../shared/rates/remaining.ts'
import { blockKeyOf, lastResults, type StepResult } from '../../shared/rates/steps.ts'
import type { MysqlConnection } from '../client.ts'
import { type RunAnswer, resultAt, toRuns } from './runs.ts'

/** The result of `holdfast_rate_take`. */
interface TakeRow {
  readonly now_ms: number | string
  readonly answers: string
}

/** The database must have the tables and procedures of rate limits: see `schema.ts`. */
export function mysqlRates(
  connection: MysqlConnection,
  { namespace, timers }: { readonly namespace: string; readonly timers: Timers },
): RateStore {
  const encodeLimit = (limit: RateAsk): readonly (string | number)[] => {
    const { key, algorithm, count, everyMs, cost } = limit
    const block = scopeOf(namespace, blockKeyOf(key))
    return [scopeOf(namespace, key), algorithm, count, everyMs, capacityOf(limit), cost, block]
  }
  const engine: RateEngine = {
    capabilities: { forgets: 'a failover to an asynchronous replica takes back the last moments' },
    take: splitOnRefusal(async (requests) => {
      const { runs, places } = toRuns(requests)
      const encoded = runs.map(({ limits, times, isAlone }) => ({
        times,
        alone: Number(isAlone),
        limits: limits.map(encodeLimit),
      }))
      const limitCount = runs.reduce((sum, { limits }) => sum + limits.length, 0)
      const values = [JSON.stringify(encoded), runs.length, limitCount]
      const [[row]] = (await connection.call('holdfast_rate_take', values)) as [[TakeRow]]
      const answers = JSON.parse(`[${row.answers}]`) as readonly RunAnswer[]
      return places.map((place) => resultAt(place, answers, Number(row.now_ms)))
    }),
    apply: splitOnRefusal(async (requests) => {
      const steps = requests
        .flat()
        .map(([kind, key, ...numbers]) => [kind, scopeOf(namespace, key), ...numbers])
      const resultSets = await connection.call('holdfast_rate_apply', [JSON.stringify(steps)])
      const [[row]] = resultSets as [[{ results: string }]]
      const results = JSON.parse(row.results) as Record<number, StepResult>
      return lastResults(requests, (index) => results[index])
    }),
  }
  const store = rateStore({ ...engine, take: orderTakes(engine.take) }, timers)
  const { queueProgress } = connection.connections
  return { ...store, prepare: connection.prepare, queueProgress }
}
