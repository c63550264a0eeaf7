/**
 * `RateStore` on MySQL and MariaDB, with one row for each limit that has not fully refilled. The requests of one event loop
 * tick are one commit.
 */
import type { RateAsk, RateStore } from '../../../ports/rate-store.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { splitOnRefusal } from '../../shared/batcher.ts'
import { scopeOf } from '../../shared/names.ts'
import { type RateEngine, rateStore } from '../../shared/rates/rate-store.ts'
import { capacityOf } from '../../shared/rates/remaining.ts'
import type { MariadbConnection } from '../client.ts'

type Answer = [allowed: boolean, ...states: [used: number, previous: number][]]

/** The connection must have `rateTables` and `takeAnyRule`. */
export function mariadbRates(
  connection: MariadbConnection,
  { namespace, timers }: { readonly namespace: string; readonly timers: Timers },
): RateStore {
  const rowOf = (ask: RateAsk): readonly (string | number)[] => {
    const { key, algorithm, count, everyMs, cost } = ask
    return [scopeOf(namespace, key), algorithm, count, everyMs, capacityOf(ask), cost]
  }
  const engine: RateEngine = {
    capabilities: { forgets: 'a failover to an asynchronous replica takes back the last moments' },
    take: splitOnRefusal(async (questions) => {
      const asked = questions.map((asks) => asks.map(rowOf))
      const keys = new Set(asked.flat().map(([key]) => key))
      const values = [JSON.stringify([...keys]), JSON.stringify(asked)]
      const found = await connection.call('holdfast_rate_take_v2', values)
      const [[row]] = found as [[{ now_ms: number | string; answers: string }]]
      const nowMs = Number(row.now_ms)
      const answers = JSON.parse(`[${row.answers.slice(0, -1)}]`) as readonly Answer[]
      return answers.map(([allowed, ...states]) => {
        return { allowed, states: states.map(([used, previous]) => ({ nowMs, used, previous })) }
      })
    }),
  }
  return rateStore(engine, timers)
}
