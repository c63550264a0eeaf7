/**
 * Builds a `RateStore` on an engine. It validates arguments, and sends the requests of one event loop tick in one round trip.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireList, requireOneOf } from '../../../core/options/arguments.ts'
import type {
  RateAnswer,
  RateAsk,
  RateCapabilities,
  RateStore,
} from '../../../core/ports/rate-store.ts'
import {
  createBatcher,
  orderBatches,
  type SendBatch,
} from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { requireName } from '../names.ts'
import { capacityOf, computeRemaining, type RateState } from './remaining.ts'
import { changeSteps, counterStep, type RateStep, type StepResult, toHitCount } from './steps.ts'

export interface RateEngine {
  readonly capabilities: RateCapabilities
  /** Applies the requests in order, each atomically, and returns their results in that order. */
  take(
    requests: readonly (readonly RateAsk[])[],
  ): Promise<readonly (RateTakeResult | Promise<RateTakeResult>)[]>
  /** Applies each request atomically, and those of one key in order. Returns the result of each request's last step. */
  readonly apply: SendBatch<readonly RateStep[], StepResult>
  /** Batches run in the order sent, so several may be in flight. */
  readonly isPipelined?: boolean
}

export interface RateTakeResult {
  readonly allowed: boolean
  /** The state of each limit after the request, in the request's order. */
  readonly states: readonly RateState[]
}

const batchMax = 100

export function rateStore(
  engine: RateEngine,
  timers: Timers,
): Required<Omit<RateStore, 'prepare' | 'queueProgress'>> {
  const take = createBatcher<readonly RateAsk[], RateAnswer>({
    defer: timers.defer,
    sizeMax: batchMax,
    inFlightMax: 4,
    async send(requests) {
      const results = await engine.take(requests)
      return requests.map((rules, index) => {
        const result = results[index]
        return result instanceof Promise
          ? result.then((late) => toRateResult(rules, late))
          : toRateResult(rules, result)
      })
    },
  })
  const apply = createBatcher({
    defer: timers.defer,
    sizeMax: engine.isPipelined ? 32 : 2 * batchMax,
    inFlightMax: engine.isPipelined ? 16 : 1,
    send: engine.apply,
  })
  /** The latest unfinished change of each key. */
  const changing = new Map<string, Promise<unknown>>()
  return {
    capabilities: engine.capabilities,
    async take(rules) {
      requireRateRules(rules)
      // Takes and changes have separate batchers. Without this wait, a take could overtake an earlier change of its
      // key.
      if (changing.size > 0) await Promise.allSettled(rules.map(({ key }) => changing.get(key)))
      return take(rules)
    },
    async change(change) {
      if (change.kind === 'refund') requireRateRule(change)
      const applied = apply(changeSteps(change))
      changing.set(change.key, applied)
      try {
        await applied
      } finally {
        if (changing.get(change.key) === applied) changing.delete(change.key)
      }
    },
    count: async (request) => toHitCount(await apply([counterStep(request)])),
  }
}

/** For an engine with a pool of connections: keeps the takes of each key in order. */
export function orderTakes(take: RateEngine['take']): RateEngine['take'] {
  return orderBatches(take, (limits) => limits.map(({ key }) => key))
}

function toRateResult(rules: readonly RateAsk[], result: RateTakeResult | undefined): RateAnswer {
  const { allowed = false, states = [] } = result ?? {}
  const limits = rules.map((rule, index) => {
    return computeRemaining(rule, states[index] ?? { nowMs: 0, used: 0, previous: 0 }, allowed)
  })
  return { allowed, limits }
}

/** @throws {InvalidArgumentError} */
export function requireRateRules(rules: readonly RateAsk[]): void {
  requireList('limits', rules, 20)
  for (const rule of rules) requireRateRule(rule)
  if (new Set(rules.map(({ key }) => key)).size === rules.length) return
  throw new InvalidArgumentError('two limits of one request have the same key')
}

function requireRateRule(rule: RateAsk): void {
  const { key, algorithm, count, everyMs, burst = 1, cost } = rule
  requireName('key', key, 400)
  requireOneOf('algorithm', algorithm, ['bucket', 'fixed-window', 'sliding-window'])
  requireInteger('count', count, 1, 1_000_000)
  requireInteger('everyMs', everyMs, 1, 2_592_000_000)
  requireInteger('burst', burst, 1, 1_000_000)
  requireInteger('cost', cost, 0, capacityOf(rule))
}
