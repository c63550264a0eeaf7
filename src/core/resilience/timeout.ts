/**
 * A timeout limits the wait, not the work. After `timeoutMs` the caller continues and the work's signal aborts, but the work's
 * outcome is unknown.
 */

import { CancelledError, DeadlineExceededError } from '../errors/errors.ts'
import { requireInteger } from '../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../options/option-names.ts'
import type { Clock } from '../runtime/clock.ts'
import { createDeadlines, type Deadline, type Deadlines } from '../runtime/lifecycle/deadlines.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { AttemptScope, isAborted } from './attempt-scope.ts'
import type { ExecuteOptions, Executor, Rule, RuleContext } from './executor.ts'
import { discard } from './responses.ts'

const names = optionNames<TimeoutOptions>({ timeoutMs: true })

export interface TimeoutOptions {
  /** The time limit, 1 to 86_400_000. An earlier deadline of an outer rule takes precedence. */
  readonly timeoutMs: number
}

/**
 * A timeout rule for `policy`. Before `retry` in the list it limits all attempts together, and after it each attempt.
 *
 * It aborts the work's `signal` and throws `deadline-exceeded` with the outcome `unknown`. It cannot stop the work.
 */
export function timeout(options: TimeoutOptions): Rule {
  requireInteger('timeoutMs', options?.timeoutMs, 1, 86_400_000)
  requireKnownOptions('timeout()', options, names)
  return { rule: 'timeout', options, executor: createExecutor }
}

function createExecutor({ runtime, observer }: RuleContext, options: TimeoutOptions): Executor {
  return timeoutExecutor(runtime, options, () => observer.count('policyTimeouts'))
}

/**
 * Stops waiting after `timeoutMs`. An answer that arrives later is dropped.
 *
 * `execute` throws {@link DeadlineExceededError}: `not-applied` if no time was left to begin, else
 * `unknown`; {@link CancelledError} if the caller had aborted before the work began.
 */
export function timeoutExecutor(
  runtime: Pick<Runtime, 'clock' | 'timers'>,
  options: TimeoutOptions,
  onTimeout?: () => void,
): Executor {
  const { clock, timers } = runtime
  let { timeoutMs } = options
  requireInteger('timeoutMs', timeoutMs, 1, 86_400_000)
  const pending = createDeadlines(clock, timers, { keepsAlive: true, areFixed: true })
  return {
    adjust(next: TimeoutOptions) {
      timeoutMs = next.timeoutMs
    },
    execute(work, caller = {}) {
      if (isAborted(caller)) {
        const cause = caller.signal?.reason
        return Promise.reject(new CancelledError('aborted before the work began', { cause }))
      }
      const leftMs = caller.remainingMs?.() ?? timeoutMs
      if (leftMs <= 0) {
        if (caller instanceof AttemptScope) caller.holdBack()
        return Promise.reject(new DeadlineExceededError('not-applied', 'no time was left to begin'))
      }
      return new Promise((resolve, reject) => {
        const nowMs = clock.monotonicMs()
        const allowedMs = Math.min(timeoutMs, leftMs)
        const call = { caller, clock, pending, deadlineMs: nowMs + allowedMs, reject, onTimeout }
        const scope = new TimedScope(call, nowMs)
        pending.add(scope)
        const onSettled = (): void => {
          pending.remove(scope)
          scope.finish()
        }
        startWork(work, scope).then(
          (value) => {
            onSettled()
            if (scope.hasTimedOut) discard(value)
            else resolve(value)
          },
          (error: unknown) => {
            onSettled()
            reject(error)
          },
        )
      })
    },
  }
}

interface TimedCall {
  readonly caller: ExecuteOptions
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly pending: Deadlines
  readonly deadlineMs: number
  readonly onTimeout: (() => void) | undefined
  reject(error: unknown): void
}

class TimedScope extends AttemptScope implements Deadline {
  atMs: number
  before: Deadline | undefined
  after: Deadline | undefined
  hasTimedOut = false
  readonly #call: TimedCall
  readonly #startedMs: number

  constructor(call: TimedCall, startedMs: number) {
    super(call.caller, call.caller.attempt ?? 1)
    this.#call = call
    this.#startedMs = startedMs
    this.atMs = call.deadlineMs
  }

  override get remainingMs(): () => number {
    const { clock, deadlineMs } = this.#call
    return () => Math.max(0, deadlineMs - clock.monotonicMs())
  }

  reached(): void {
    this.#call.pending.remove(this)
    this.hasTimedOut = true
    const timeoutMs = Math.round(this.atMs - this.#startedMs)
    const message = `no answer within ${timeoutMs} ms`
    const error = new DeadlineExceededError('unknown', message, { details: { timeoutMs } })
    this.#call.onTimeout?.()
    this.#call.reject(error)
    this.abort(error)
  }
}

/** Work that throws before its first `await` fails like any other. */
function startWork<T>(
  work: (context: AttemptScope) => Promise<T>,
  scope: AttemptScope,
): Promise<T> {
  try {
    return Promise.resolve(work(scope))
  } catch (error) {
    return Promise.reject(error)
  }
}
