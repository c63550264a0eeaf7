/**
 * Admission control, shared by circuit breakers, bulkheads and concurrency limits. Each admits or rejects a call, and is told
 * its outcome. This adds only one promise to a call.
 */
import { innerOutcomeOf } from '../errors/inner-outcome.ts'
import { isHoldfastError } from '../errors.ts'
import { AttemptScope, isAborted } from './attempt-scope.ts'
import type { Attempt, ExecuteOptions, Executor } from './executor.ts'

/** `ignored`: it says nothing about the health of the other side. */
export type CallEnd = 'succeeded' | 'failed' | 'ignored'

export interface Gate<Pass> {
  /**
   * Admits the call, at once or later.
   * @throws if it rejects the call. `release` is not called then.
   */
  enter(attempt: AttemptScope): Pass | Promise<Pass>
  /** Called exactly once for each permit, however the call ended. It must not throw. */
  leave(pass: Pass, end: CallEnd): void
}

export function gated<Pass>(gate: Gate<Pass>): Executor {
  return new GatedExecutor(gate)
}

class GatedExecutor<Pass> implements Executor {
  readonly gate: Gate<Pass>

  constructor(gate: Gate<Pass>) {
    this.gate = gate
  }

  execute<Result>(
    work: (attempt: Attempt) => Promise<Result>,
    caller: ExecuteOptions = {},
  ): Promise<Result> {
    if (caller instanceof AttemptScope) return this.#admit(work, caller)
    const own = new AttemptScope(caller, caller.attempt ?? 1)
    return this.#admit(work, own).finally(() => own.finish())
  }

  #admit<Result>(
    work: (attempt: Attempt) => Promise<Result>,
    attempt: AttemptScope,
  ): Promise<Result> {
    const { gate } = this
    try {
      const pass = gate.enter(attempt)
      if (!(pass instanceof Promise)) return through(gate, pass, work, attempt)
      return pass.then((later) => through(gate, later, work, attempt))
    } catch (error) {
      return Promise.reject(error)
    }
  }
}

/** Merges adjacent admission executors, so that a call pays the overhead of only one. */
export function joinGates(executors: readonly Executor[]): readonly Executor[] {
  const joined: Executor[] = []
  for (const executor of executors) {
    const last = joined.at(-1)
    if (last instanceof GatedExecutor && executor instanceof GatedExecutor) {
      joined[joined.length - 1] = gated(bothGates(last.gate, executor.gate))
    } else joined.push(executor)
  }
  return joined
}

function bothGates<Outer, Inner>(
  outer: Gate<Outer>,
  inner: Gate<Inner>,
): Gate<readonly [Outer, Inner]> {
  type Passes = readonly [Outer, Inner]

  function refuse(first: Outer, attempt: AttemptScope, error: unknown): never {
    outer.leave(first, endOf(error, attempt))
    throw error
  }

  function enterInner(first: Outer, attempt: AttemptScope): Passes | Promise<Passes> {
    try {
      const second = inner.enter(attempt)
      if (!(second instanceof Promise)) return [first, second]
      return second.then(
        (later): Passes => [first, later],
        (error: unknown) => refuse(first, attempt, error),
      )
    } catch (error) {
      return refuse(first, attempt, error)
    }
  }

  return {
    enter(attempt) {
      const first = outer.enter(attempt)
      if (!(first instanceof Promise)) return enterInner(first, attempt)
      return first.then((later) => enterInner(later, attempt))
    },
    leave([first, second], end) {
      inner.leave(second, end)
      outer.leave(first, end)
    },
  }
}

function through<Pass, Result>(
  gate: Gate<Pass>,
  pass: Pass,
  work: (attempt: Attempt) => Promise<Result>,
  attempt: AttemptScope,
): Promise<Result> {
  const failed = (error: unknown): never => {
    gate.leave(pass, endOf(error, attempt))
    throw error
  }
  let answer: Promise<Result>
  try {
    answer = Promise.resolve(work(attempt))
  } catch (error) {
    return Promise.reject(error).catch(failed)
  }
  return answer.then((value) => {
    gate.leave(pass, 'succeeded')
    return value
  }, failed)
}

/** Business refusals, cancellations and local rejections, which do not show an unhealthy server. */
const innocentCodes: ReadonlySet<string> = new Set([
  ...['refused', 'cancelled', 'closed', 'lease-lost'],
  ...['circuit-open', 'limit-exceeded'],
])

/** An aborted call counts as a failure only if it timed out. */
function endOf(error: unknown, attempt: AttemptScope): CallEnd {
  const reason = isAborted(attempt) ? attempt.signal.reason : error
  if (reason !== error && !isDeadline(reason)) return 'ignored'
  if (innerOutcomeOf(reason) === 'invalid') return 'ignored'
  return isHoldfastError(reason) && innocentCodes.has(reason.code) ? 'ignored' : 'failed'
}

function isDeadline(reason: unknown): boolean {
  return isHoldfastError(reason) && reason.code === 'deadline-exceeded'
}
