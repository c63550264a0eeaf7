/**
 * The rate limiting algorithms, as plain values.
 */

import { InvalidArgumentError } from '../../errors/errors.ts'
import { requireInteger, requireObject, shownValue } from '../../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../options/option-names.ts'
import type { RateRule } from '../../ports/rate-store.ts'

const aliases = {
  points: 'count',
  limit: 'count',
  max: 'count',
  duration: 'everyMs',
  windowMs: 'everyMs',
  interval: 'everyMs',
} as const
const names = optionNames<RateOptions>({ count: true, everyMs: true }, aliases)
const bucketNames = optionNames<Parameters<typeof tokenBucket>[0]>(
  { count: true, everyMs: true, burst: true },
  { ...aliases, capacity: 'burst' },
)

export interface RateOptions {
  /** The number of calls allowed per `everyMs`. 1 to 1_000_000. */
  readonly count: number
  /** The period of `count`. 1 to 2_592_000_000 (30 days). */
  readonly everyMs: number
}

export interface Rate {
  /** For messages: `tokenBucket`. */
  readonly rate: string
  readonly rule: RateRule
}

/**
 * A token bucket for `limiter`. It refills steadily and holds up to `burst` tokens (1 to 1_000_000, by default `count`).
 * In any interval `t` it allows at most `burst + count · t / everyMs`.
 */
export function tokenBucket(options: RateOptions & { readonly burst?: number }): Rate {
  const { count, everyMs } = parseRateOptions('tokenBucket', options)
  const { burst = count } = options
  requireInteger('burst', burst, 1, 1_000_000)
  requireKnownOptions('tokenBucket()', options, bucketNames)
  return {
    rate: 'tokenBucket',
    rule: { algorithm: 'bucket', count, everyMs, burst },
  }
}

/** A leaky bucket for `limiter`: calls are evenly spaced, at least `everyMs / count` apart. */
export function leakyBucket(options: RateOptions): Rate {
  const { count, everyMs } = parseRateOptions('leakyBucket', options)
  requireKnownOptions('leakyBucket()', options, names)
  return {
    rate: 'leakyBucket',
    rule: { algorithm: 'bucket', count, everyMs, burst: 1 },
  }
}

/**
 * A fixed window for `limiter`: `count` calls in each window. Up to twice as many can pass around the boundary of two
 * windows.
 */
export function fixedWindow(options: RateOptions): Rate {
  requireKnownOptions('fixedWindow()', options, names)
  return {
    rate: 'fixedWindow',
    rule: { algorithm: 'fixed-window', ...parseRateOptions('fixedWindow', options) },
  }
}

/**
 * A sliding window for `limiter`: about `count` calls in the last `everyMs`. It assumes that the previous window's
 * calls were evenly spread.
 */
export function slidingWindow(options: RateOptions): Rate {
  requireKnownOptions('slidingWindow()', options, names)
  return {
    rate: 'slidingWindow',
    rule: { algorithm: 'sliding-window', ...parseRateOptions('slidingWindow', options) },
  }
}

function parseRateOptions(subject: string, options: RateOptions): RateOptions {
  requireObject(`options of ${subject}`, options, ['count', 'everyMs'])
  const { count, everyMs } = options
  requireInteger('count', count, 1, 1_000_000)
  requireInteger('everyMs', everyMs, 1, 2_592_000_000)
  return { count, everyMs }
}

/** @throws {InvalidArgumentError} */
export function requireRate(subject: string, rate: Rate): void {
  if (typeof rate?.rule?.algorithm === 'string') return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(rate)}; expected one like tokenBucket({ … })`,
  )
}

/** The rate with the numbers of a dynamic rule. A `burst` that equals `count`, as it does by default, follows it. */
export function overriddenRate(rate: Rate, numbers: Partial<RateRule> | undefined): Rate {
  if (numbers === undefined) return rate
  const rule = { ...rate.rule, ...numbers }
  const follows = rate.rate === 'tokenBucket' && rate.rule.burst === rate.rule.count
  return { ...rate, rule: follows ? { ...rule, burst: numbers.burst ?? rule.count } : rule }
}

/** The most that can be taken at once. */
export function capacityOf({ rule }: Rate): number {
  return rule.burst ?? rule.count
}
