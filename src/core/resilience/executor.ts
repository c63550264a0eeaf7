/**
 * An executor runs work under one rule, such as a timeout, a retry or a concurrency limit. All executors have the same
 * interface, so they compose.
 *
 * Cancellation is cooperative. When the caller aborts, the work's signal aborts, but its result is still awaited, because only
 * the work knows whether it had any effect. Use a `timeout` to bound work that ignores its signal.
 */
import type { Observer } from '../observability/observer.ts'
import type { Runtime } from '../runtime/runtime.ts'

export interface Executor {
  /**
   * Runs the work under the rule.
   * @throws whatever the work throws, and what the rule adds to it.
   */
  execute<T>(work: (context: Attempt) => Promise<T>, options?: ExecuteOptions): Promise<T>
  /**
   * Replaces the options for a dynamic rule, and keeps the state. Only the built-in rules have it.
   * @param options the code's options with the overrides, which have been validated.
   */
  readonly adjust?: ((options: never) => void) | undefined
}

/** The context of one attempt. Its fields are getters, so destructure it instead of spreading it. */
export interface Attempt {
  /** Aborts when the result is no longer wanted: after a timeout, a cancellation or a faster hedged attempt. */
  readonly signal: AbortSignal
  /** 1 for the first attempt. Send it along with the request, so that only one layer retries. */
  readonly attempt: number
  /** Returns the time until the nearest deadline, or `undefined` if there is none. */
  readonly remainingMs: () => number | undefined
}

/** The caller's own signal, deadline and attempt number. */
export type ExecuteOptions = Partial<Attempt>

/**
 * When a call that may have taken effect can be sent again: once the server has declined it, once the earlier attempt has ended in
 * any way, or even while that one is running.
 */
export type Repeats = 'never' | 'if-declined' | 'in-turn' | 'concurrently'

/**
 * A rule of a policy, such as `timeout({ timeoutMs: 2_000 })`. It is a plain value; each policy creates its own state
 * for it.
 */
export interface Rule {
  /** For messages: `timeout`. */
  readonly rule: string
  readonly options: object
  /** The same function for all rules of a kind, so that equal rules are equal. */
  executor(context: RuleContext, options: object): Executor
}

export interface RuleContext {
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
  readonly observer: Observer
  /** Counts a call that the rule has rejected without making it. */
  readonly onRejected?: (() => void) | undefined
}

/** Stacks executors, the first outermost: `compose(timeout, retry)` limits the time of all attempts. */
export function compose(...executors: readonly Executor[]): Executor {
  const [outer = direct, ...others] = executors
  if (others.length === 0) return outer
  const inner = compose(...others)
  return {
    execute: (work, options) => outer.execute((context) => inner.execute(work, context), options),
  }
}

/** Runs the work without any rule. */
const direct: Executor = {
  async execute(work, options = {}) {
    const { attempt = 1, signal = neverAbortingSignal(), remainingMs = () => undefined } = options
    return work({ attempt, signal, remainingMs })
  },
}

function neverAbortingSignal(): AbortSignal {
  return new AbortController().signal
}
