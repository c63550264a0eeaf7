/**
 * A distributed rate limiter. Each key is counted across all processes, by the engine's clock.
 *
 * Several limits are consumed atomically. The count is not exact while the store is unreachable, and `outage` decides what
 * happens then.
 */

import { ClosedError, InvalidArgumentError, LimitExceededError } from '../../errors/errors.ts'
import {
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../options/arguments.ts'
import { checkOptionNames, optionNames } from '../../options/option-names.ts'
import { checkCallOptions } from '../../options/signal-option.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { type RateAsk, rateDurationMaxMs } from '../../ports/rate-store.ts'
import { componentOf, offerTargets } from '../overrides/targets.ts'
import { getRates } from './guarded-rates.ts'
import {
  type Decision,
  internalsByLimiter,
  type LimiterInternals,
  takeLimits,
  takeNames,
  toLimits,
} from './limits.ts'
import { Fallback } from './outage.ts'
import { capacityOf, overriddenRate, requireRate } from './rate.ts'
import type {
  Allowance,
  BlockOptions,
  LimitEntry,
  Limiter,
  LimiterOptions,
  TakeOptions,
  WaitOptions,
} from './types.ts'
import { createWaitQueues, sum, type WaitedLimit } from './wait-queues.ts'

export type { Allowance, Limiter }

const names = optionNames<LimiterOptions>({ rate: true, outage: true })

const waitNames = optionNames<WaitOptions>(
  { cost: true, rate: true, waitMs: true, signal: true },
  { timeoutMs: 'waitMs', points: 'cost', weight: 'cost' },
)

const blockNames = optionNames<BlockOptions>(
  { forMs: true },
  { blockDuration: 'forMs', durationMs: 'forMs', ttlMs: 'forMs' },
)

/**
 * Defines a distributed rate limiter, which counts each key across all processes by the engine's clock.
 * @param name 1 to 60 characters.
 *
 * @example
 * const perUser = limiter(node, 'checkout', {
 *   rate: tokenBucket({ count: 60, everyMs: 60_000, burst: 10 }),
 *   outage: 'allow',
 * })
 * const { allowed, retryAfterMs } = await perUser.take(order.customerId)
 */
export function limiter(node: HoldfastNode, name: string, options: LimiterOptions): Limiter {
  requireNode(node)
  requireText('name of the limiter', name, 60)
  requireObject(`options of the limiter "${name}"`, options, ['rate', 'outage'])
  const { rate, outage } = options
  requireRate(`rate of the limiter "${name}"`, rate)
  if (typeof outage !== 'object' || outage?.outage !== 'localShare') {
    requireOneOf(`outage of the limiter "${name}"`, outage, ['allow', 'refuse'])
  }
  checkOptionNames(node, `the limiter "${name}"`, options, names)
  return node.part('limiter', name, options, () => limiterPart(node, name, options))
}

function limiterPart(
  node: HoldfastNode,
  name: string,
  { rate: codeRate, outage }: LimiterOptions,
): Limiter & Part {
  const { clock } = node.runtime
  const rates = getRates(node)
  const keyPrefix = `${name.replaceAll('%', '%25').replaceAll('/', '%2F')}/`
  const fallback = new Fallback(outage)
  const counts = { allowed: 0, refused: 0 }
  const labels = { limiter: name }
  // `increase()` does not see the first increment of a new series.
  node.observer.count('limiterRejected', labels, 0)
  const internals: LimiterInternals = { node, rates, fallback, counts, labels, toRequest }
  let rate = codeRate
  const waited: WaitedLimit = {
    async take(key, costs, callRate, leftMs) {
      const request = toRequest(key, sum(costs), callRate)
      const limit = { limiter: internals, request, calls: costs.length }
      const allowance = toAllowance(await takeLimits([limit], { leftMs }))
      const isBlocked = fallback.blockedMs(keyPrefix + key, clock.monotonicMs()) > 0
      return { ...allowance, isBlocked }
    },
    refund: (key, { cost, rate: callRate }) =>
      part.refund(key, { cost, rate: callRate }).catch(ignoreClosed),
    capacityOf: (callRate) => capacityOf(callRate ?? rate),
  }
  const waitQueues = createWaitQueues(node, name, waited, rates.signal)
  const withdraw = node.observer.snapshot(`limits/${name}`, () => ({
    name,
    ...rate.rule,
    ...counts,
  }))

  const target = `limiter/${name}`
  const definition = { target, components: [componentOf(codeRate.rate, codeRate.rule)] }
  const withdrawTarget = offerTargets(node, target, {
    definitions: () => [definition],
    apply(overridesOf) {
      const before = rate
      rate = overriddenRate(codeRate, overridesOf(definition)?.options[0])
      if (rate === before) return
      waitQueues.wakeAll()
      rates.raised.notify(undefined)
    },
  })

  function toRequest(key: string, cost: number, callRate = rate): RateAsk {
    if (callRate !== rate) requireRate(`rate of a call of "${name}"`, callRate)
    requireText(`key of "${name}"`, key, 200)
    const capacity = capacityOf(callRate)
    // A dynamic rule must not make a correct call invalid, so a cost above a lowered capacity takes all of it.
    const costMax = callRate === rate ? Math.max(capacity, capacityOf(codeRate)) : capacity
    requireInteger(`cost of "${name}"`, cost, 0, costMax)
    return { key: keyPrefix + key, cost: Math.min(cost, capacity), ...callRate.rule }
  }

  const subjects = {
    take: `take() of the limiter "${name}"`,
    refund: `refund() of the limiter "${name}"`,
    block: `block() of the limiter "${name}"`,
    wait: `wait() of the limiter "${name}"`,
  }
  const part: Limiter & Part = {
    name,
    get rate() {
      return rate
    },
    signal: rates.signal,
    async take(key, options) {
      checkOptionNames(node, subjects.take, options, takeNames)
      const callRate = options?.rate
      const request = toRequest(key, costOf(options), callRate)
      const allowance = toAllowance(await takeLimits([{ limiter: internals, request }]))
      return callRate === undefined ? allowance : { ...allowance, rate: callRate }
    },
    async wait(key, options) {
      const cost = costOf(options)
      toRequest(key, cost, options?.rate)
      checkCallOptions(node, subjects.wait, options, waitNames)
      const { waitMs, signal } = options ?? {}
      if (waitMs !== undefined) requireInteger('waitMs', waitMs, 0, 86_400_000)
      try {
        await waitQueues.wait(key, { cost, rate: options?.rate, waitMs, signal })
      } catch (error) {
        if (error instanceof LimitExceededError) node.observer.count('limiterRejected', labels)
        throw error
      }
    },
    async refund(key, options) {
      const request = toRequest(key, costOf(options), options?.rate)
      checkOptionNames(node, subjects.refund, options, takeNames)
      const counted = (await rates.refund(request)) === undefined
      if (!counted) fallback.take({ ...request, cost: -request.cost }, clock.monotonicMs())
      waitQueues.wake(key)
      rates.raised.notify(request.key)
      return { counted }
    },
    async reset(key) {
      const storedKey = toRequest(key, 0).key
      await rates.change({ kind: 'reset', key: storedKey })
      fallback.reset(storedKey)
      waitQueues.wake(key)
      rates.raised.notify(storedKey)
    },
    async block(key, options) {
      const storedKey = toRequest(key, 0).key
      requireObject(`options of ${subjects.block}`, options, ['forMs'])
      checkOptionNames(node, subjects.block, options, blockNames)
      const { forMs } = options
      requireInteger('forMs', forMs, 1, rateDurationMaxMs)
      await rates.change({ kind: 'block', key: storedKey, forMs })
      const nowMs = clock.monotonicMs()
      fallback.setBlock(storedKey, nowMs + Math.max(forMs, fallback.blockedMs(storedKey, nowMs)))
      waitQueues.wake(key)
    },
    // The shared rate store is a separate part, which the node stops.
    async stop() {
      withdraw()
      withdrawTarget()
      waitQueues.close()
    },
    async [Symbol.asyncDispose]() {},
  }
  internalsByLimiter.set(part, internals)
  return part
}

/**
 * Consumes from several rate limits atomically, such as a user's and a tenant's: from all of them, or from none.
 * @param requests 1 to 20 limiters of one node, each with its key, and optionally `{ cost, rate }` for this call.
 * @param options `cost` is taken from each limit that has none of its own.
 */
export async function takeAll(
  requests: readonly LimitEntry[],
  options?: Pick<TakeOptions, 'cost'>,
): Promise<Allowance> {
  if ((options as TakeOptions | undefined)?.rate !== undefined) {
    throw new InvalidArgumentError(
      'takeAll() has one rate for all limits; expected it at its limit: [limiter, key, { rate }]',
    )
  }
  const node = internalsByLimiter.get(requests?.[0]?.[0] as object)?.node
  if (node !== undefined) checkOptionNames(node, 'takeAll()', options, takeNames)
  return toAllowance(await takeLimits(toLimits(requests, costOf(options))))
}

/** A stopping node takes no refund, and the limit refills by itself. */
function ignoreClosed(error: unknown): void {
  if (!(error instanceof ClosedError)) throw error
}

function costOf(options: TakeOptions | undefined): number {
  requireOptions('options', options)
  return options?.cost ?? 1
}

function toAllowance({ allowed, counted, left }: Decision): Allowance {
  const remaining = Math.min(...left.map((limit) => limit.remaining))
  const retryAfterMs = allowed ? 0 : Math.max(...left.map((limit) => limit.retryAfterMs))
  return { allowed, remaining, retryAfterMs, counted }
}
