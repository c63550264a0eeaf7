/**
 * Hedged requests: if a call is slow, a second one is sent, and the first success wins (J. Dean and L. Barroso, "The Tail at
 * Scale"). The work must be idempotent.
 */

import { CancelledError, outcomeOf } from '../errors/errors.ts'
import { afterPossibleEffect } from '../errors/inner-outcome.ts'
import { requireInteger, requireNumber, requireObject } from '../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../options/option-names.ts'
import type { Timer } from '../runtime/clock.ts'
import { AttemptScope, isAborted, repeatsOf } from './attempt-scope.ts'
import type { Attempt, ExecuteOptions, Executor, Rule, RuleContext } from './executor.ts'
import { discard, isFailedResponse } from './responses.ts'
import { type RetryBudget, retryBudget } from './retry-budget.ts'

const names = optionNames<HedgeOptions>({ delayMs: true, budgetShare: true })

export interface HedgeOptions {
  /** The time after which a second attempt starts. Use the 95th percentile of the latency. 1 to 86_400_000. */
  readonly delayMs: number
  /**
   * Second attempts as a share of all calls, which bounds the extra load. 0 to 1.
   * @defaultValue 0.1
   */
  readonly budgetShare?: number
}

/**
 * A hedging rule for `policy`: it starts a second attempt if the first is slow, returns the first success, and aborts
 * the other. A failed response, such as 503, is returned only if the other attempt fails too. The work must be idempotent.
 */
export function hedge(options: HedgeOptions): Rule {
  requireObject('options of hedge', options, ['delayMs'])
  requireInteger('delayMs', options.delayMs, 1, 86_400_000)
  if (options.budgetShare !== undefined) requireNumber('budgetShare', options.budgetShare, 0, 1)
  requireKnownOptions('hedge()', options, names)
  return { rule: 'hedge', options, executor: createExecutor }
}

function createExecutor(context: RuleContext, options: HedgeOptions): Executor {
  const budget = retryBudget(context.runtime, { ratio: options.budgetShare ?? 0.1 })
  let { delayMs } = options
  return {
    adjust(next: HedgeOptions) {
      delayMs = next.delayMs
      budget.setRatio(next.budgetShare ?? 0.1)
    },
    execute(work, caller = {}) {
      budget.requested()
      return race(context, { work, caller, delayMs, budget })
    },
  }
}

interface Race<Result> {
  readonly work: (attempt: Attempt) => Promise<Result>
  readonly caller: ExecuteOptions
  readonly delayMs: number
  readonly budget: RetryBudget
}

function race<Result>(
  { runtime, observer }: RuleContext,
  { work, caller, delayMs, budget }: Race<Result>,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    const running = new Set<AttemptScope>()
    let timer: Timer | undefined
    let mayHaveApplied = false
    /** The winner, or a failed response that waits for the other attempt. */
    let kept: { readonly value: Result } | undefined
    let isSettled = false

    function onResult(scope: AttemptScope, value: Result): void {
      running.delete(scope)
      scope.finish()
      if (kept !== undefined && kept.value !== value) discard(isSettled ? value : kept.value)
      if (isSettled) return
      kept = { value }
      if (running.size > 0 && isFailedResponse(value)) return
      isSettled = true
      timer?.cancel()
      for (const other of running) other.abort(new CancelledError('another answer came first'))
      resolve(value)
    }

    /** The call fails only when no other attempt is still running. */
    function onFailure(scope: AttemptScope, error: unknown): void {
      running.delete(scope)
      scope.abort(error)
      mayHaveApplied ||= outcomeOf(error) === 'unknown'
      if (running.size > 0) return
      timer?.cancel()
      if (kept !== undefined) resolve(kept.value)
      else reject(mayHaveApplied ? afterPossibleEffect(error) : error)
    }

    async function runAttempt(number: number): Promise<void> {
      const scope = new AttemptScope(caller, number)
      running.add(scope)
      try {
        onResult(scope, await work(scope))
      } catch (error) {
        onFailure(scope, error)
      }
    }

    const first = caller.attempt ?? 1
    timer = runtime.timers.schedule(delayMs, () => {
      if (isAborted(caller) || repeatsOf(caller) !== 'concurrently' || !budget.tryTake()) return
      observer.count('hedges')
      void runAttempt(first + 1)
    })
    void runAttempt(first)
  })
}
