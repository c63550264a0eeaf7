/**
 * Admission control, shared by circuit breakers, bulkheads and concurrency limits. Each admits or rejects a call, and is told
 * its outcome. This adds only one promise to a call.
 */

import { isHoldfastError } from '../errors/errors.ts'
import { innerOutcomeOf } from '../errors/inner-outcome.ts'
import { AttemptScope, isAborted } from './attempt-scope.ts'
import type { Attempt, ExecuteOptions, Executor } from './executor.ts'
import { type Verdict, verdictOf } from './responses.ts'

/** `ignored`: it says nothing about the health of the other side. */
export type CallOutcome = Verdict | 'ignored'

export interface Admission<Permit> {
  /**
   * Admits the call, at once or later.
   * @throws if it rejects the call. `release` is not called then.
   */
  acquire(attempt: AttemptScope): Permit | Promise<Permit>
  /** Called exactly once for each permit, however the call ended. It must not throw. */
  release(permit: Permit, outcome: CallOutcome): void
  /** As `adjust` of an executor. */
  adjust?(options: never): void
}

export function withAdmission<Permit>(admission: Admission<Permit>): Executor {
  return new AdmissionExecutor(admission)
}

class AdmissionExecutor<Permit> implements Executor {
  readonly admission: Admission<Permit>

  constructor(admission: Admission<Permit>) {
    this.admission = admission
  }

  adjust(options: never): void {
    this.admission.adjust?.(options)
  }

  execute<Result>(
    work: (attempt: Attempt) => Promise<Result>,
    caller: ExecuteOptions = {},
  ): Promise<Result> {
    if (caller instanceof AttemptScope) return this.#admit(work, caller)
    const scope = new AttemptScope(caller, caller.attempt ?? 1)
    return this.#admit(work, scope).finally(() => scope.finish())
  }

  #admit<Result>(
    work: (attempt: Attempt) => Promise<Result>,
    attempt: AttemptScope,
  ): Promise<Result> {
    const { admission } = this
    try {
      const permit = admission.acquire(attempt)
      if (!(permit instanceof Promise)) return runAdmitted(admission, permit, work, attempt)
      attempt.holdBack()
      return permit.then((granted) => runAdmitted(admission, granted, work, attempt))
    } catch (error) {
      attempt.holdBack()
      return Promise.reject(error)
    }
  }
}

export const isAdmission = (executor: Executor | undefined): boolean =>
  executor instanceof AdmissionExecutor

/** Merges adjacent admission executors, so that a call pays the overhead of only one. */
export function mergeAdmissions(executors: readonly Executor[]): readonly Executor[] {
  const joined: Executor[] = []
  for (const executor of executors) {
    const last = joined.at(-1)
    if (last instanceof AdmissionExecutor && executor instanceof AdmissionExecutor) {
      joined[joined.length - 1] = withAdmission(
        combineAdmissions(last.admission, executor.admission),
      )
    } else joined.push(executor)
  }
  return joined
}

function combineAdmissions<Outer, Inner>(
  outer: Admission<Outer>,
  inner: Admission<Inner>,
): Admission<readonly [Outer, Inner]> {
  type Permits = readonly [Outer, Inner]

  function refuse(first: Outer, error: unknown): never {
    outer.release(first, 'ignored')
    throw error
  }

  function acquireInner(first: Outer, attempt: AttemptScope): Permits | Promise<Permits> {
    try {
      const second = inner.acquire(attempt)
      if (!(second instanceof Promise)) return [first, second]
      return second.then(
        (granted): Permits => [first, granted],
        (error: unknown) => refuse(first, error),
      )
    } catch (error) {
      return refuse(first, error)
    }
  }

  return {
    acquire(attempt) {
      const first = outer.acquire(attempt)
      if (!(first instanceof Promise)) return acquireInner(first, attempt)
      return first.then((granted) => acquireInner(granted, attempt))
    },
    release([first, second], outcome) {
      inner.release(second, outcome)
      outer.release(first, outcome)
    },
  }
}

function runAdmitted<Permit, Result>(
  admission: Admission<Permit>,
  permit: Permit,
  work: (attempt: Attempt) => Promise<Result>,
  attempt: AttemptScope,
): Promise<Result> {
  const onError = (error: unknown): never => {
    admission.release(permit, classifyError(error, attempt))
    throw error
  }
  attempt.letThrough()
  let result: Promise<Result>
  try {
    result = Promise.resolve(work(attempt))
  } catch (error) {
    return Promise.reject(error).catch(onError)
  }
  return result.then((value) => {
    admission.release(permit, verdictOf(value))
    return value
  }, onError)
}

/** Business refusals, cancellations and local rejections, which do not show an unhealthy server. */
const ignoredCodes: ReadonlySet<string> = new Set([
  'refused',
  'cancelled',
  'closed',
  'lease-lost',
  'deadlock',
  'circuit-open',
  'limit-exceeded',
])

/** An aborted call counts as a failure only if it timed out. */
function classifyError(error: unknown, attempt: AttemptScope): CallOutcome {
  if (attempt.hasFailedLocally) return 'ignored'
  const reason = isAborted(attempt) ? attempt.signal.reason : error
  if (reason !== error && !isDeadline(reason)) return 'ignored'
  if (innerOutcomeOf(reason) === 'invalid') return 'ignored'
  return isHoldfastError(reason) && ignoredCodes.has(reason.code) ? 'ignored' : 'failed'
}

function isDeadline(reason: unknown): boolean {
  return isHoldfastError(reason) && reason.code === 'deadline-exceeded'
}
