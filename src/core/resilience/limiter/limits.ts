/**
 * Takes from several limits at once. A limit is one key of one limiter, with a cost. `take`, `wait`, `takeAll` and the quotas
 * of jobs all decide here, so an outage and the metrics mean the same for each.
 */

import { InvalidArgumentError } from '../../errors/errors.ts'
import { requireList, requireOptions, shownValue } from '../../options/arguments.ts'
import { checkOptionNames, type OptionNames, optionNames } from '../../options/option-names.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { RateAsk, RateLeft } from '../../ports/rate-store.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { GuardedRates } from './guarded-rates.ts'
import { type Fallback, outageRetryMs } from './outage.ts'
import type { Rate } from './rate.ts'
import type { LimitEntry, TakeOptions } from './types.ts'

/** The private state of a limiter. */
export interface LimiterInternals {
  readonly node: HoldfastNode
  readonly rates: GuardedRates
  readonly fallback: Fallback
  /** The decisions in this process. A refusal of `takeAll` counts for each of its limits. */
  readonly counts: { allowed: number; refused: number }
  /** Of its metrics. */
  readonly labels: Readonly<Record<'limiter', string>>
  /** @throws {InvalidArgumentError} */
  toRequest(key: string, cost: number, rate: Rate | undefined): RateAsk
}

export interface Limit {
  readonly limiter: LimiterInternals
  readonly request: RateAsk
  /** How many calls the request stands for, in the metrics. Default 1. */
  readonly calls?: number
}

export interface Decision {
  readonly allowed: boolean
  /** Whether the store has decided. */
  readonly counted: boolean
  /** In the order of the limits. */
  readonly left: readonly RateLeft[]
}

/** The most that the port takes in one request. */
export const limitsMax = 20

export const takeNames: OptionNames = optionNames<TakeOptions>(
  { cost: true, rate: true },
  { points: 'cost', weight: 'cost' },
)

export const internalsByLimiter: WeakMap<object, LimiterInternals> = processWide(
  'limiter.internals',
  () => new WeakMap<object, LimiterInternals>(),
)

/**
 * Validates the entries of `takeAll`, or the quotas of a job.
 * @param cost of an entry that has none.
 * @throws {InvalidArgumentError}
 */
export function toLimits(entries: readonly LimitEntry[], cost = 1): Limit[] {
  requireList('limits', entries, limitsMax)
  const limits: Limit[] = []
  for (const entry of entries) {
    const limiter = Array.isArray(entry) ? internalsByLimiter.get(entry[0]) : undefined
    if (limiter === undefined)
      throw new InvalidArgumentError(`a limit is ${shownValue(entry)}; expected [limiter, key]`)
    const [{ name }, key, options] = entry
    const subject = `the limit of "${name}"`
    requireOptions(`options of ${subject}`, options)
    checkOptionNames(limiter.node, subject, options, takeNames)
    const request = limiter.toRequest(key, options?.cost ?? cost, options?.rate)
    if (limits.some((other) => other.limiter.rates !== limiter.rates))
      throw new InvalidArgumentError('the limits belong to different nodes; expected one node')
    if (limits.some((other) => other.request.key === request.key)) {
      throw new InvalidArgumentError(
        `a key of "${name}" is listed twice; expected it once, with the sum of its costs`,
      )
    }
    limits.push({ limiter, request })
  }
  return limits
}

/**
 * Consumes from all the limits, or from none.
 * @param waiting is given for a caller that waits, and so is not rejected yet.
 */
export async function takeLimits(
  limits: readonly Limit[],
  waiting?: { readonly leftMs?: number },
): Promise<Decision> {
  const { rates, node } = (limits[0] as Limit).limiter
  const requests = limits.map(({ request }) => request)
  const result = await rates.take(requests, waiting?.leftMs)
  const nowMs = node.runtime.clock.monotonicMs()
  let decision: Decision
  if (typeof result === 'object') {
    for (const [index, { limiter, request }] of limits.entries()) {
      const blockedMs = result.limits[index]?.blockedMs
      limiter.fallback.setBlock(request.key, blockedMs && nowMs + blockedMs)
    }
    decision = { allowed: result.allowed, counted: true, left: result.limits }
  } else if (result === 'shed') {
    const left = limits.map(() => ({ remaining: 0, retryAfterMs: outageRetryMs }))
    decision = { allowed: false, counted: false, left }
  } else decision = decideLocally(limits, result === 'overloaded', nowMs)
  tally(limits, decision, waiting === undefined)
  return decision
}

function decideLocally(limits: readonly Limit[], isOverloaded: boolean, nowMs: number): Decision {
  const left = limits.map(({ limiter, request }) =>
    limiter.fallback.peek(request, isOverloaded, nowMs),
  )
  const allowed = left.every(({ retryAfterMs }) => retryAfterMs === 0)
  if (allowed) {
    for (const { limiter, request } of limits) limiter.fallback.take(request, nowMs)
  }
  return { allowed, counted: false, left }
}

/** In the metrics, a rejection counts only for the limits that have caused it. */
function tally(limits: readonly Limit[], { allowed, left }: Decision, isFinal: boolean): void {
  for (const [index, { limiter, calls = 1 }] of limits.entries()) {
    const { node, counts, labels } = limiter
    if (allowed) {
      counts.allowed += calls
      node.observer.count('limiterAllowed', labels, calls)
      continue
    }
    counts.refused += 1
    if (isFinal && left[index]?.retryAfterMs !== 0) node.observer.count('limiterRejected', labels)
  }
}
