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

type TakeRow = [allowed: boolean, ...states: [used: number, previous: number][]]

const costPath = (request: number, limit: number): string => `$[${request}][${limit}][5]`

/** The database must have the tables and procedures of rate limits: see `schema.ts`. */
export function mysqlRates(
  connection: MysqlConnection,
  { namespace, timers }: { readonly namespace: string; readonly timers: Timers },
): RateStore {
  const encodeLimit = (limit: RateAsk): readonly (string | number)[] => {
    const { key, algorithm, count, everyMs, cost } = limit
    return [scopeOf(namespace, key), algorithm, count, everyMs, capacityOf(limit), cost]
  }
  const engine: RateEngine = {
    capabilities: { forgets: 'a failover to an asynchronous replica takes back the last moments' },
    take: splitOnRefusal(async (requests) => {
      const encoded = requests.map((limits) => limits.map(encodeLimit))
      const keys = new Set(encoded.flat().map(([key]) => key))
      const blockKeys = requests.flatMap((limits, index) =>
        limits.map(({ key }, place) => [
          scopeOf(namespace, blockKeyOf(key)),
          costPath(index, place),
        ]),
      )
      const values = [[...keys], encoded, blockKeys].map((value) => JSON.stringify(value))
      const resultSets = await connection.call('holdfast_rate_take', values)
      const [[row], blocked] = resultSets as [
        [{ now_ms: number | string; answers: string }],
        { blocks: string }[]?,
      ]
      const blocks = JSON.parse(blocked?.[0]?.blocks ?? '{}') as Record<string, number>
      const nowMs = Number(row.now_ms)
      const results = JSON.parse(`[${row.answers.slice(0, -1)}]`) as readonly TakeRow[]
      return results.map(([allowed, ...usage], index) => {
        const states = usage.map(([used, previous], place) => {
          return { nowMs, used, previous, blockedMs: blocks[costPath(index, place)] }
        })
        return { allowed, states }
      })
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
