/**
 * `RateStore` on Postgres, with one row for each limit that has not fully refilled. The requests of one event loop tick are
 * one statement, which is committed asynchronously unless it changes a block.
 */

import type { RateAsk, RateCapabilities, RateStore } from '../../../core/ports/rate-store.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { isolateBlocked } from '../../shared/connection/blocked-requests.ts'
import { scopeOf } from '../../shared/names.ts'
import {
  orderTakes,
  type RateEngine,
  type RateTakeResult,
  rateStore,
} from '../../shared/rates/rate-store.ts'
import { capacityOf } from '../../shared/rates/remaining.ts'
import {
  blockKeyOf,
  changesBlock,
  lastResults,
  type RateStep,
  type StepResult,
} from '../../shared/rates/steps.ts'
import type { PostgresConnection } from '../client.ts'
import { isLockTimeout, withLockTimeout } from '../connection/local-settings.ts'

const capabilities: RateCapabilities = {
  forgets:
    'a crash of the server takes back the last moments; so does a failover to an asynchronous replica',
}

const algorithmCodes = { bucket: 'b', 'fixed-window': 'f', 'sliding-window': 's' } as const

const applyStatement = `select holdfast_rate_apply(${withLockTimeout('$1::text::jsonb', '$2')})::text as answer`
/** Resets the setting that the function has turned off. */
const syncedStatement = `with applied as materialized (${applyStatement})
select answer, set_config('synchronous_commit', null, true) from applied`

const questions = withLockTimeout('$1::text::json', '$2')
const takeStatement = `select holdfast_rate_take(${questions}, $3::text::json)::text as answer`

interface RateOptions {
  readonly namespace: string
  readonly timers: Timers
}

/** Requires the tables of `postgresStoreSchema`. */
export function postgresRates(
  connection: PostgresConnection,
  { namespace, timers }: RateOptions,
): RateStore {
  /**
   * The names are short because they are sent with every request: `n` is the index in the request, `k` the key, `a` the
   * algorithm, `c` the count, `e` the period, `m` the capacity and `t` the cost.
   */
  const encodeLimit = (limit: RateAsk, index: number): object => {
    const { key, algorithm, count, everyMs, cost } = limit
    const identity = { n: index, k: scopeOf(namespace, key), a: algorithmCodes[algorithm] }
    return { ...identity, c: count, e: everyMs, m: capacityOf(limit), t: cost }
  }
  async function send(requests: readonly (readonly RateAsk[])[], lockTimeoutMs: number) {
    const json = JSON.stringify(requests.map((limits) => limits.map(encodeLimit)))
    const blockKeys = requests
      .flat()
      .map(({ key }) => [scopeOf(namespace, key), scopeOf(namespace, blockKeyOf(key))])
    const values = [json, lockTimeoutMs, JSON.stringify(Object.fromEntries(blockKeys))]
    const [row] = await connection.query<{ answer: string }>(takeStatement, values)
    const [[nowMs, results], blocks] = JSON.parse(row?.answer ?? '[[0,[]]]') as [
      Reply,
      Record<string, number> | null,
    ]
    return results.map(([allowed, ...usage], index): RateTakeResult => {
      const states = usage.map(([used, previous], place) => {
        const blockedMs = blocks?.[scopeOf(namespace, requests[index]?.[place]?.key ?? '')]
        return { nowMs, used, previous, blockedMs }
      })
      return { allowed, states }
    })
  }
  async function apply(requests: readonly (readonly RateStep[])[], lockTimeoutMs: number) {
    const statement = requests.some(changesBlock) ? syncedStatement : applyStatement
    const steps = requests
      .flat()
      .map(([kind, key, ...numbers]) => [kind, scopeOf(namespace, key), ...numbers])
    const [row] = await connection.query<{ answer: string }>(statement, [
      JSON.stringify(steps),
      lockTimeoutMs,
    ])
    const results = JSON.parse(row?.answer ?? '[]') as StepResult[]
    return lastResults(requests, (index) => results[index])
  }
  const keyOf = (limits: readonly RateAsk[]): string => limits.map(({ key }) => key).join(' ')
  const engine: RateEngine = {
    capabilities,
    take: orderTakes(isolateBlocked({ timers, send, isLockTimeout, keyOf })),
    apply: isolateBlocked({
      timers,
      send: apply,
      isLockTimeout,
      keyOf: ([step]) => step?.[1] ?? '',
    }),
  }
  return { ...rateStore(engine, timers), queueProgress: connection.queueProgress }
}

type Reply = [nowMs: number, answers: [allowed: boolean, ...[used: number, previous: number][]][]]
