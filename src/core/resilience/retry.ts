/**
 * Retries with backoff. The outcome of the failure decides first: `not-applied` is retried, `unknown` only if the work is
 * idempotent, and `invalid` never. A retry also needs enough time before the deadline, and a token from the shared budget.
 */

import { errorFields, errorMessage } from '../errors/describe-error.ts'
import {
  CancelledError,
  HoldfastError,
  isHoldfastError,
  isRefusal,
  OutcomeUnknownError,
} from '../errors/errors.ts'
import { innerOutcomeOf, markCrossed, withUnknownOutcome } from '../errors/inner-outcome.ts'
import { retryAfterMsOf } from '../errors/retry-after.ts'
import { type Observer, silentObserver } from '../observability/observer.ts'
import {
  requireBoolean,
  requireInteger,
  requireNumber,
  requireOptions,
} from '../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../options/option-names.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { sleep } from '../runtime/sleep.ts'
import { AttemptScope, isAborted, repeatsOf } from './attempt-scope.ts'
import { type Backoff, nextPauseMs, requireBackoff } from './backoff.ts'
import type { ExecuteOptions, Executor, Rule, RuleContext } from './executor.ts'
import { discard, isFailedResponse, responseError } from './responses.ts'
import { type RetryBudget, retryBudget } from './retry-budget.ts'
import { mayRetry, outcomeOfAttempts } from './retry-rule.ts'

const names = optionNames<RetryOptions>(
  { attemptsMax: true, idempotent: true, budgetShare: true },
  { attempts: 'attemptsMax', retries: 'attemptsMax', maxRetries: 'attemptsMax' },
)

export interface RetryExecutorOptions {
  /** The first attempt included, 1 to 100. */
  readonly attemptsMax: number
  readonly backoff: Backoff
  /** Shared by all callers of one service. Absent: only `attemptsMax` bounds the load. */
  readonly budget?: RetryBudget
  /** Replaces the rule by outcome, except that `invalid` is never retried. */
  readonly retryOn?: (error: unknown) => boolean
  /** Whether the work is safe to repeat. Default `false`. */
  readonly idempotent?: boolean
  /** An attempt is not begun with less time than this left before the deadline. Default 1. */
  readonly attemptMinMs?: number
  /**
   * A server may ask for a longer pause by `details.retryAfterMs`. It is obeyed up to this; beyond it
   * the caller gets the error at once. 0 to 86_400_000, default 60_000.
   */
  readonly retryAfterMaxMs?: number
  /** Whether to retry when the caller's own request is already a retry. Default `false`, so that only one layer retries. */
  readonly retryRetries?: boolean
  readonly observer?: Observer
}

/** Options of `retry`. */
export interface RetryOptions {
  /** The largest number of attempts, including the first. 1 to 100. */
  readonly attemptsMax: number
  /**
   * Declares the whole function safe to repeat, so that it is also retried after an unknown outcome, such as a plain
   * `Error` or a response with the status 503.
   * @defaultValue false
   */
  readonly idempotent?: boolean
  /**
   * The retry budget, as a share of the policy's calls. One retry a second and a reserve of 10 are added. 0 to 1.
   * @defaultValue 0.1
   */
  readonly budgetShare?: number
}

/**
 * A retry rule for `policy`, with exponential backoff (50 ms to 1 s) and full jitter.
 *
 * It retries `not-applied` errors, and unknown outcomes only if `idempotent` is set. It never retries a refusal or an
 * `invalid` error. A retry budget bounds the extra load. A failed response counts as an unknown outcome, and the last one is
 * returned.
 */
export function retry(options: RetryOptions): Rule {
  requireOptions('options of retry', options)
  const { attemptsMax, budgetShare = 0.1, idempotent = false } = options ?? {}
  requireInteger('attemptsMax', attemptsMax, 1, 100)
  requireNumber('budgetShare', budgetShare, 0, 1)
  requireBoolean('idempotent', idempotent)
  requireKnownOptions('retry()', options, names)
  return { rule: 'retry', options, executor: createExecutor }
}

const defaultBackoff = { baseMs: 50, capMs: 1_000, jitter: 'full' } as const

function createExecutor({ runtime, observer }: RuleContext, options: RetryOptions): Executor {
  const budget = retryBudget(runtime, { ratio: options.budgetShare ?? 0.1 })
  const { attemptsMax, idempotent = false } = options
  const current = { attemptsMax, idempotent, backoff: defaultBackoff, budget, observer }
  return {
    ...retryExecutor(runtime, current),
    adjust(next: RetryOptions) {
      current.attemptsMax = next.attemptsMax
      budget.setRatio(next.budgetShare ?? 0.1)
    },
  }
}

/** Why no further attempt was made. */
export type RetryStop =
  | 'attempts'
  | 'budget'
  | 'deadline'
  | 'retry-after'
  | 'not-retryable'
  | 'caller-retries'
  | 'cancelled'

/**
 * Tries the work again after failures that allow it. Before each further attempt the signal of the
 * last one aborts.
 *
 * `execute` throws the work's own error if there was one attempt only. After several it throws a
 * `HoldfastError` with the last one's code: its `cause` is an `AggregateError` of all failures in
 * order, `details` has `attempts` and `stoppedBy`, and it is `outcome-unknown` if any attempt's outcome was,
 * because that attempt may have taken effect. `CancelledError` if the caller had aborted before the
 * first attempt.
 */
export function retryExecutor(
  runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>,
  options: RetryExecutorOptions,
): Executor {
  const { backoff, budget, retryRetries = false, observer = silentObserver } = options
  const { attemptMinMs = 1, retryAfterMaxMs = 60_000 } = options
  requireInteger('attemptsMax', options.attemptsMax, 1, 100)
  requireInteger('attemptMinMs', attemptMinMs, 0, 86_400_000)
  requireInteger('retryAfterMaxMs', retryAfterMaxMs, 0, 86_400_000)
  requireBackoff(backoff)

  /** Returns the delay before the next attempt, or the reason to stop. The budget is checked last, because that takes a token. */
  function decide(
    failures: readonly unknown[],
    lastMs: number,
    caller: ExecuteOptions,
  ): number | RetryStop {
    const error = failures.at(-1)
    if (isAborted(caller)) return 'cancelled'
    if (!isRetryable(error, options, caller)) return 'not-retryable'
    if (failures.length >= options.attemptsMax) return 'attempts'
    if ((caller.attempt ?? 1) > 1 && !retryRetries) return 'caller-retries'
    const retryAfterMs = retryAfterMsOf(error)
    if (retryAfterMs > retryAfterMaxMs) return 'retry-after'
    const pauseMs = Math.max(
      retryAfterMs,
      nextPauseMs(backoff, runtime.random, failures.length, lastMs),
    )
    const remainingMs = caller.remainingMs?.()
    if (remainingMs !== undefined && pauseMs + attemptMinMs > remainingMs) return 'deadline'
    if (budget !== undefined && !budget.tryTake()) return 'budget'
    return pauseMs
  }

  async function pause(
    pauseMs: number,
    failures: readonly unknown[],
    caller: ExecuteOptions,
  ): Promise<void> {
    observer.event('attemptFailed', {
      attempt: (caller.attempt ?? 1) + failures.length - 1,
      attemptsMax: options.attemptsMax,
      retryMs: pauseMs,
      ...errorFields(failures.at(-1)),
    })
    try {
      await sleep(runtime.timers, pauseMs, { signal: caller.signal })
    } catch {
      throw finalError(failures, 'cancelled', observer)
    }
    observer.count('retries')
  }

  return {
    async execute(work, caller = {}) {
      if (isAborted(caller)) {
        throw new CancelledError('aborted before the first attempt', {
          cause: caller.signal?.reason,
        })
      }
      budget?.requested()
      const failures: unknown[] = []
      for (let pauseMs = 0; ;) {
        const scope = new AttemptScope(caller, (caller.attempt ?? 1) + failures.length)
        let response: Awaited<ReturnType<typeof work>> | undefined
        try {
          const value = await work(scope)
          if (!isFailedResponse(value)) {
            scope.finish()
            return value
          }
          response = value
          failures.push(responseError(value, runtime.clock.wallMs()))
        } catch (error) {
          scope.abort(error)
          // The queue reports its overload once, and another attempt would have even less time.
          if (scope.wasShed && failures.length === 0) throw error
          failures.push(error)
        }
        const next = decide(failures, pauseMs, caller)
        if (typeof next === 'string') {
          if (response === undefined) throw finalError(failures, next, observer)
          reportStop(failures, next, observer)
          scope.finish()
          return response
        }
        discard(response)
        scope.abort(failures.at(-1))
        pauseMs = next
        await pause(pauseMs, failures, caller)
      }
    },
  }
}

function isRetryable(
  error: unknown,
  { retryOn, idempotent = false }: RetryExecutorOptions,
  caller: ExecuteOptions,
): boolean {
  if (innerOutcomeOf(error) === 'invalid') return false
  return retryOn?.(error) ?? mayRetry(error, idempotent && repeatsOf(caller) !== 'never')
}

function reportStop(failures: readonly unknown[], stoppedBy: RetryStop, observer: Observer): void {
  const fields = errorFields(failures.at(-1))
  observer.event('retriesStopped', { stoppedBy, attempts: failures.length, ...fields })
}

/**
 * The last error's code is kept only if its outcome also describes all attempts together. A refusal after an attempt that may
 * have taken effect does not.
 */
function finalError(
  failures: readonly unknown[],
  stoppedBy: RetryStop,
  observer: Observer,
): unknown {
  const last = failures.at(-1)
  reportStop(failures, stoppedBy, observer)
  if (failures.length === 1) return last
  const message = `gave up after ${failures.length} attempts (${stoppedBy}): ${errorMessage(last)}`
  const options = {
    cause: new AggregateError(failures, 'the failure of each attempt, in order'),
    details: { attempts: failures.length, stoppedBy },
  }
  const inner = failures.map(innerOutcomeOf)
  const outcome = inner.includes('unknown') ? 'unknown' : innerOutcomeOf(last)
  const isUnknown = outcomeOfAttempts(failures) === 'unknown'
  if (
    !isHoldfastError(last) ||
    innerOutcomeOf(last) !== outcome ||
    (isUnknown && isRefusal(last))
  ) {
    return new OutcomeUnknownError(message, options)
  }
  const details = { ...last.details, ...options.details }
  const error = new HoldfastError(last.code, outcome, message, { ...options, details })
  return isUnknown ? withUnknownOutcome(error) : markCrossed(error)
}
