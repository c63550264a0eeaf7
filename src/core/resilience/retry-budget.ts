/**
 * A retry budget is a token bucket that all callers of a service share. Each request adds a fraction of a token, and each
 * retry takes a whole one. During an outage the bucket empties, so retries cannot multiply the load on the failing service.
 *
 * In any interval: retries ≤ ratio · requests + minPerSecond · seconds + burstMax.
 *
 * The idea is Finagle's `RetryBudget`; see also the Google SRE book, chapter 21, "Retry budgets".
 */
import { requireInteger, requireNumber } from '../options/arguments.ts'
import type { Runtime } from '../runtime/runtime.ts'

export interface RetryBudgetOptions {
  /** Retries allowed per request, 0 to 10. Default 0.1: at most a tenth more load. */
  readonly ratio?: number
  /** Retries allowed however few the requests, per second, 0 to 1_000. Default 1. */
  readonly minPerSecond?: number
  /** The capacity of the bucket, 1 to 100_000. Default 10. It starts full. */
  readonly burstMax?: number
}

export interface RetryBudget {
  /** Call this for each first attempt. */
  requested(): void
  /**
   * Takes a token if there is one.
   * @returns whether a retry is allowed.
   */
  tryTake(): boolean
  /** The number of tokens available now. */
  balance(): number
}

/** @throws {InvalidArgumentError} */
export function retryBudget(
  runtime: Pick<Runtime, 'clock'>,
  options: RetryBudgetOptions = {},
): RetryBudget & { setRatio(ratio: number): void } {
  const { minPerSecond = 1, burstMax = 10 } = options
  let { ratio = 0.1 } = options
  requireNumber('ratio', ratio, 0, 10)
  requireNumber('minPerSecond', minPerSecond, 0, 1_000)
  requireInteger('burstMax', burstMax, 1, 100_000)
  const { clock } = runtime
  let tokens = burstMax
  let refilledMs = clock.monotonicMs()

  // Only retries read the clock, which keeps successful requests cheap.
  function balance(): number {
    const nowMs = clock.monotonicMs()
    tokens = Math.min(burstMax, tokens + ((nowMs - refilledMs) * minPerSecond) / 1_000)
    refilledMs = nowMs
    return tokens
  }

  return {
    requested() {
      tokens = Math.min(burstMax, tokens + ratio)
    },
    tryTake() {
      if (balance() < 1) return false
      tokens -= 1
      return true
    },
    balance,
    setRatio(next) {
      ratio = next
    },
  }
}
