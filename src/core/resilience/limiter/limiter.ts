/**
 * A distributed rate limiter. Each key is counted across all processes, by the engine's clock.
 *
 * Several limits are consumed atomically. The count is not exact while the store is unreachable, and `outage` decides what
 * happens then.
 */

import { ClosedError, InvalidArgumentError, LimitExceededError } from '../../errors/errors.ts'
import {
  requireInteger,
  requireList,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../options/arguments.ts'
import { checkOptionNames, optionNames } from '../../options/option-names.ts'
import { checkCallOptions } from '../../options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../ports/node.ts'
import { type RateAsk, type RateLeft, rateDurationMaxMs } from '../../ports/rate-store.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { componentOf, offerTargets } from '../overrides/targets.ts'
import { type GuardedRates, getRates } from './guarded-rates.ts'
import { Fallback, type Outage, outageRetryMs } from './outage.ts'
import { capacityOf, overriddenRate, type Rate, requireRate } from './rate.ts'
import { createWaitQueues, sum, type WaitedLimit } from './wait-queues.ts'

const names = optionNames<LimiterOptions>({ rate: true, outage: true })

const takeNames = optionNames<TakeOptions>(
  { cost: true, rate: true },
  { points: 'cost', weight: 'cost' },
)

const waitNames = optionNames<WaitOptions>(
  { cost: true, rate: true, waitMs: true, signal: true },
  { timeoutMs: 'waitMs', points: 'cost', weight: 'cost' },
)

const blockNames = optionNames<BlockOptions>(
  { forMs: true },
  { blockDuration: 'forMs', durationMs: 'forMs', ttlMs: 'forMs' },
)

const limitNames = optionNames<LimitOptions>({ rate: true })

export interface LimiterOptions {
  /** The algorithm and its limit: `tokenBucket`, `leakyBucket`, `slidingWindow` or `fixedWindow`. */
  readonly rate: Rate
  /**
   * What happens while the engine is unavailable: `'allow'` (fail open), `'refuse'` (fail closed) or `localShare(…)`.
   */
  readonly outage: Outage
}

export interface Allowance {
  /** Whether the call is within the limit. A rejected call consumes nothing. */
  readonly allowed: boolean
  /** How much could be taken now. For several limits, the smallest value. */
  readonly remaining: number
  /** The time until the same cost would be allowed, if no other caller takes it first. 0 if it was allowed. */
  readonly retryAfterMs: number
  /** `false` if the engine was unavailable and `outage` decided, or if this process refused the call in a flood. */
  readonly counted: boolean
  /** The `rate` that was passed to `take`, for `rateLimitHeaders`. */
  readonly rate?: Rate
}

export interface TakeOptions {
  /**
   * How much the call consumes, from 0 to `burst` (or `count` for windows). 0 reads without consuming.
   * @defaultValue 1
   */
  readonly cost?: number
  /**
   * The rate for this call, such as that of the user's plan. A key has one count, which carries over when its rate changes.
   * @defaultValue the limiter's rate
   */
  readonly rate?: Rate | undefined
}

type LimitOptions = Pick<TakeOptions, 'rate'>

export interface BlockOptions {
  /** How long the block lasts, from 1 ms to 100 years. */
  readonly forMs: number
}

export interface WaitOptions extends TakeOptions, Waiting {
  /**
   * The longest wait. A request to the engine is still awaited, and `outage` decides after a second of silence. 0 to 86_400_000.
   * @defaultValue until `signal` aborts
   */
  readonly waitMs?: number
}

export interface Limiter {
  readonly name: string
  /** The rate in effect, which a dynamic rule may have changed. */
  readonly rate: Rate
  /**
   * Consumes from the limit if it allows the cost, without waiting.
   * @param key identifies who is limited, such as a user id. 1 to 200 characters.
   */
  take(key: string, options?: TakeOptions): Promise<Allowance>
  /**
   * Waits until the limit allows the cost, and consumes it. Callers of one key in one process are served in FIFO order.
   * @throws `limit-exceeded`: `waitMs` would not be enough, or 10_000 calls are already waiting and this key has the most.
   */
  wait(key: string, options?: WaitOptions): Promise<void>
  /**
   * Gives back what an allowed call consumed, up to the capacity. Pass that call's `cost` and `rate`. It does not end a block.
   * @returns `counted` is `false` if the engine was unavailable. It may still have applied the refund, so do not repeat it.
   */
  refund(key: string, options?: TakeOptions): Promise<{ readonly counted: boolean }>
  /**
   * Restores the full capacity of a key, and ends its block.
   * @throws if the engine is unavailable, whatever `outage` says.
   */
  reset(key: string): Promise<void>
  /**
   * Rejects every call of a key for `forMs`, or until `reset`. It never shortens an earlier block.
   * @throws if the engine is unavailable, whatever `outage` says.
   */
  block(key: string, options: BlockOptions): Promise<void>
}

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

/** The private state of a limiter, which `takeAll` needs. */
interface LimiterInternals {
  readonly node: HoldfastNode
  readonly rates: GuardedRates
  readonly clock: { monotonicMs(): number }
  /** The decisions in this process. A refusal of `takeAll` counts for each of its limits. */
  readonly counts: { allowed: number; refused: number }
  /** Of its metrics. */
  readonly labels: Readonly<Record<'limiter', string>>
  toRequest(key: string, cost: number, rate: Rate | undefined): RateAsk
  readonly fallback: Fallback
}
const internalsByLimiter = processWide(
  'limiter.internals',
  () => new WeakMap<object, LimiterInternals>(),
)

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
  let rate = codeRate
  const waited: WaitedLimit = {
    async take(key, costs, callRate, leftMs) {
      const options = { cost: sum(costs), rate: callRate }
      const allowance = await takeFrom([[part, key, options]], options, { leftMs })
      if (allowance.allowed) {
        counts.allowed += costs.length - 1
        node.observer.count('limiterAllowed', labels, costs.length - 1)
      }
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
      if (rate !== before) waitQueues.wakeAll()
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
      const allowance = await takeFrom([[part, key, options]], options)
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
      return { counted }
    },
    async reset(key) {
      const storedKey = toRequest(key, 0).key
      await rates.change({ kind: 'reset', key: storedKey })
      fallback.reset(storedKey)
      waitQueues.wake(key)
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
  internalsByLimiter.set(part, {
    node,
    rates,
    clock,
    counts,
    labels,
    toRequest,
    fallback,
  })
  return part
}

/**
 * Consumes from several rate limits atomically, such as a user's and a tenant's: from all of them, or from none.
 * @param requests 1 to 20 limiters of one node, each with its key, and optionally `{ rate }` for this call.
 * @param options `cost` is taken from each.
 */
export async function takeAll(
  requests: readonly (readonly [Limiter, key: string, options?: LimitOptions])[],
  options?: Pick<TakeOptions, 'cost'>,
): Promise<Allowance> {
  requireList('limits', requests, 20)
  const node = internalsByLimiter.get(requests[0]?.[0] as object)?.node
  if ((options as TakeOptions | undefined)?.rate !== undefined) {
    throw new InvalidArgumentError(
      'takeAll() has one rate for all limits; expected it at its limit: [limiter, key, { rate }]',
    )
  }
  if (node !== undefined) {
    checkOptionNames(node, 'takeAll()', options, takeNames)
    for (const request of requests) {
      requireOptions('options of a limit', request?.[2])
      checkOptionNames(node, 'a limit of takeAll()', request?.[2], limitNames)
    }
  }
  return takeFrom(requests, options)
}

/** @param waiting is given for a caller that waits, and so is not rejected yet. */
async function takeFrom(
  pairs: readonly (readonly [Limiter, key: string, options?: LimitOptions | undefined])[],
  options: TakeOptions | undefined,
  waiting?: { readonly leftMs: number | undefined },
): Promise<Allowance> {
  const cost = costOf(options)
  const limits = pairs.map((pair) => {
    const [limit, key = ''] = Array.isArray(pair) ? pair : []
    const internals = internalsByLimiter.get(Object(limit))
    if (internals === undefined) {
      throw new InvalidArgumentError(`a limit is ${shownValue(pair)}; expected [limiter, key]`)
    }
    return { ...internals, request: internals.toRequest(key, cost, pair[2]?.rate) }
  })
  const rates = limits[0]?.rates
  if (rates === undefined || limits.some((limit) => limit.rates !== rates)) {
    throw new InvalidArgumentError('the limits belong to different nodes; expected one node')
  }
  const result = await rates.take(
    limits.map(({ request }) => request),
    waiting?.leftMs,
  )
  const isFinal = waiting === undefined
  if (typeof result === 'object') {
    limits.forEach(({ request, fallback, clock }, index) => {
      const blockedMs = result.limits[index]?.blockedMs
      fallback.setBlock(request.key, blockedMs && clock.monotonicMs() + blockedMs)
    })
    tally(limits, result.allowed, isFinal, result.limits)
    return toAllowance(result.limits, result.allowed, true)
  }

  if (result === 'shed') {
    tally(limits, false, isFinal)
    return { allowed: false, remaining: 0, retryAfterMs: outageRetryMs, counted: false }
  }

  const left = limits.map(({ request, fallback, clock }) =>
    fallback.peek(request, result === 'overloaded', clock.monotonicMs()),
  )
  const allowed = left.every(({ retryAfterMs }) => retryAfterMs === 0)
  if (allowed) {
    for (const { request, fallback, clock } of limits) fallback.take(request, clock.monotonicMs())
  }
  tally(limits, allowed, isFinal, left)
  return toAllowance(left, allowed, false)
}

/** A stopping node takes no refund, and the limit refills by itself. */
function ignoreClosed(error: unknown): void {
  if (!(error instanceof ClosedError)) throw error
}

/** In the metrics, a rejection counts only for the limits that have caused it. */
function tally(
  limits: readonly Pick<LimiterInternals, 'node' | 'counts' | 'labels'>[],
  allowed: boolean,
  isFinal: boolean,
  left?: readonly RateLeft[],
): void {
  limits.forEach(({ node, counts, labels }, index) => {
    counts[allowed ? 'allowed' : 'refused'] += 1
    if (allowed) node.observer.count('limiterAllowed', labels)
    else if (isFinal && left?.[index]?.retryAfterMs !== 0)
      node.observer.count('limiterRejected', labels)
  })
}

function costOf(options: TakeOptions | undefined): number {
  requireOptions('options', options)
  return options?.cost ?? 1
}

function toAllowance(left: readonly RateLeft[], allowed: boolean, counted: boolean): Allowance {
  const remaining = Math.min(...left.map((limit) => limit.remaining))
  const retryAfterMs = allowed ? 0 : Math.max(...left.map((limit) => limit.retryAfterMs))
  return { allowed, remaining, retryAfterMs, counted }
}
