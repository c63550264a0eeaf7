/**
 * Circuit breaker: while too many calls fail, refuses them at once, so that the caller does not wait and the other side
 * can recover. After `openMs` a few probes decide whether it closes again (M. Nygard, "Release It!").
 */

import { HoldfastError } from '../../errors/errors.ts'
import { requireInteger, requireNumber, requireObject } from '../../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../options/option-names.ts'
import { type Admission, type CallOutcome, withAdmission } from '../admission.ts'
import type { AttemptScope } from '../attempt-scope.ts'
import type { Executor, Rule, RuleContext } from '../executor.ts'
import type { CircuitState } from '../overrides/targets.ts'
import { type CallWindow, CountWindow, TimeWindow } from './call-window.ts'

const names = optionNames<CircuitBreakerOptions>(
  {
    failureShareMax: true,
    openMs: true,
    count: true,
    everyMs: true,
    callsMin: true,
    slowMs: true,
    slowShareMax: true,
    probes: true,
  },
  {
    errorThresholdPercentage: 'failureShareMax',
    resetTimeout: 'openMs',
    halfOpenAfter: 'openMs',
    volumeThreshold: 'callsMin',
    rollingCountTimeout: 'everyMs',
  },
)

export interface CircuitBreakerOptions {
  /**
   * The circuit opens when a larger share of the calls in the window fails, by an error or by a response such as 503.
   * Refusals, `invalid` errors, cancelled calls and calls that another rule has not let through are not counted. 0 to 1.
   */
  readonly failureShareMax: number
  /**
   * How long the circuit stays open before it admits probes. It doubles after each failed probe, up to 8 times the
   * value, and has up to 10% of jitter. 1 to 86_400_000.
   */
  readonly openMs: number
  /**
   * The size of the sliding window, in calls. 1 to 10_000.
   * @defaultValue 100
   */
  readonly count?: number
  /** The size of the sliding window, as a duration. It replaces `count`. 10 to 86_400_000. */
  readonly everyMs?: number
  /**
   * The circuit stays closed while the window has fewer calls. Without `everyMs`, a value above `count` acts as `count`. 1 to 10_000.
   * @defaultValue 10
   */
  readonly callsMin?: number
  /**
   * A call that takes longer counts as slow. Its wait for a slot is not included. 1 to 86_400_000.
   * @defaultValue no call is slow
   */
  readonly slowMs?: number
  /**
   * The circuit opens when a larger share of the calls in the window is slow. 0 to 1.
   * @defaultValue 0.5
   */
  readonly slowShareMax?: number
  /**
   * How many calls the half-open circuit admits. It closes when that many have succeeded. 1 to 1_000.
   * @defaultValue 3
   */
  readonly probes?: number
}

/**
 * A circuit breaker rule for `policy`. When too many recent calls have failed or were slow, it rejects calls with
 * `circuit-open` for `openMs`, and then admits a few probes. Its state is local to the process.
 */
export function circuitBreaker(options: CircuitBreakerOptions): Rule {
  requireObject('options of circuitBreaker', options, ['failureShareMax', 'openMs'])
  const { failureShareMax, openMs, count, everyMs, callsMin, slowMs, slowShareMax, probes } =
    options
  requireNumber('failureShareMax', failureShareMax, 0, 1)
  requireInteger('openMs', openMs, 1, 86_400_000)
  if (count !== undefined) requireInteger('count', count, 1, 10_000)
  if (everyMs !== undefined) requireInteger('everyMs', everyMs, 10, 86_400_000)
  if (callsMin !== undefined) requireInteger('callsMin', callsMin, 1, 10_000)
  if (slowMs !== undefined) requireInteger('slowMs', slowMs, 1, 86_400_000)
  if (slowShareMax !== undefined) requireNumber('slowShareMax', slowShareMax, 0, 1)
  if (probes !== undefined) requireInteger('probes', probes, 1, 1_000)
  requireKnownOptions('circuitBreaker()', options, names)
  return { rule: 'circuitBreaker', options, executor: createExecutor }
}

/** What dynamic rules need of a circuit breaker. */
export interface Circuit {
  readonly state: CircuitState
  /** While it is held, it is closed and counts no call. */
  holdClosed(isHeld: boolean): void
}

function createExecutor(
  context: RuleContext,
  options: CircuitBreakerOptions,
): Executor & { readonly circuit: Circuit } {
  const circuit = new Breaker(context, options)
  return Object.assign(withAdmission(circuit), { circuit })
}

type State =
  | { readonly kind: 'closed'; readonly window: CallWindow }
  /** `factor` is the backoff with its jitter, by which `openMs` was multiplied. */
  | { readonly kind: 'open'; readonly untilMs: number; readonly factor: number }
  /** `admitted` counts probes that are in flight or have succeeded, and never exceeds `probes`. */
  | {
      readonly kind: 'half-open'
      readonly recovery: Recovery
      untilMs: number
      admitted: number
      succeeded: number
    }

/**
 * Counts successful probes since the last failure. It outlasts a half-open period that timed out, so a slow success still
 * counts.
 */
interface Recovery {
  succeeded: number
}

/** Holds the state that admitted the call, so that a late result cannot affect a newer state. */
interface Permit {
  readonly state: State
  readonly attempt: AttemptScope
  /** By a clock that stands still while the call is queued. `undefined` if the options needed no clock. */
  readonly startedMs: number | undefined
}

const backoffMax = 8

class Breaker implements Admission<Permit>, Circuit {
  readonly #context: RuleContext
  #options: CircuitBreakerOptions
  #callsMin = 0
  #slowMs = Number.POSITIVE_INFINITY
  #readsClock = false
  #isHeldClosed = false
  #state: State
  /** The factor on `openMs`. It doubles with each failed round of probes. */
  #backoff = 1
  #recovery: Recovery = { succeeded: 0 }

  constructor(context: RuleContext, options: CircuitBreakerOptions) {
    this.#context = context
    this.#options = options
    this.#readOptions()
    this.#state = this.#closedState()
  }

  get state(): CircuitState {
    const state = this.#state
    // Only the next call would change it.
    return state.kind === 'open' && this.#nowMs() >= state.untilMs ? 'half-open' : state.kind
  }

  holdClosed(isHeld: boolean): void {
    if (isHeld === this.#isHeldClosed) return
    this.#isHeldClosed = isHeld
    if (this.#state.kind === 'closed') this.#state = this.#closedState()
    else this.#close()
  }

  adjust(options: CircuitBreakerOptions): void {
    const before = this.#options
    const state = this.#state
    this.#options = options
    this.#readOptions()
    if (state.kind === 'closed') {
      const isResized = options.count !== before.count || options.everyMs !== before.everyMs
      if (isResized) this.#state = this.#closedState()
    } else if (state.kind === 'open') {
      const untilMs = state.untilMs + (options.openMs - before.openMs) * state.factor
      this.#state = { ...state, untilMs }
    } else if (this.#recovery.succeeded >= (options.probes ?? 3)) this.#close()
    else state.untilMs += options.openMs - before.openMs
  }

  #readOptions(): void {
    const { callsMin = 10, count = 100, slowMs = Number.POSITIVE_INFINITY, everyMs } = this.#options
    // A minimum above the window's size could never be reached.
    this.#callsMin = everyMs === undefined ? Math.min(callsMin, count) : callsMin
    this.#slowMs = slowMs
    this.#readsClock = everyMs !== undefined || slowMs < Number.POSITIVE_INFINITY
  }

  acquire(attempt: AttemptScope): Permit {
    if (this.#state.kind !== 'closed') this.#admitProbe(this.#state)
    const startedMs = this.#readsClock ? this.#nowMs() - attempt.queuedMs : undefined
    return { state: this.#state, attempt, startedMs }
  }

  release({ state, attempt, startedMs }: Permit, outcome: CallOutcome): void {
    if (this.#isHeldClosed) return
    if (state.kind === 'open') return
    const isStale =
      state.kind === 'closed' ? state !== this.#state : state.recovery !== this.#recovery
    if (isStale) return
    if (outcome === 'ignored') {
      if (state.kind === 'half-open') state.admitted -= 1
      return
    }
    const nowMs = this.#readsClock ? this.#nowMs() : 0
    const isSlow = startedMs !== undefined && nowMs - attempt.queuedMs - startedMs > this.#slowMs
    if (state.kind === 'half-open') this.#recordProbe(state, outcome === 'failed' || isSlow)
    else this.#recordCall(state.window, outcome === 'failed', isSlow, nowMs)
  }

  #recordCall(window: CallWindow, failed: boolean, slow: boolean, nowMs: number): void {
    window.add(failed, slow, nowMs)
    if ((window.failed === 0 && window.slow === 0) || window.calls < this.#callsMin) return
    const { failureShareMax, slowShareMax = 0.5 } = this.#options
    const failureShare = window.failed / window.calls
    const slowShare = window.slow / window.calls
    if (failureShare > failureShareMax || slowShare > slowShareMax) {
      this.#open({ failureShare, slowShare })
    }
  }

  /** @throws if the circuit is open. */
  #admitProbe(state: Exclude<State, { kind: 'closed' }>): void {
    const nowMs = this.#nowMs()
    // With no probe in flight, elapsed time only means that calls are rare.
    if (state.kind === 'half-open' && state.admitted === state.succeeded) {
      state.untilMs = nowMs + this.#options.openMs
    }
    if (nowMs >= state.untilMs) {
      // Probes that have not ended in time reopen the circuit.
      if (state.kind === 'half-open') {
        this.#backoff = Math.min(backoffMax, this.#backoff * 2)
        throw this.#rejection(this.#open({ probes: 'unanswered' }) - nowMs)
      }
      const untilMs = nowMs + this.#options.openMs
      this.#state = {
        kind: 'half-open',
        recovery: this.#recovery,
        untilMs,
        admitted: 1,
        succeeded: 0,
      }
      return
    }
    const { probes = 3 } = this.#options
    if (state.kind === 'open' || state.admitted >= probes)
      throw this.#rejection(state.untilMs - nowMs)
    state.admitted += 1
  }

  #rejection(leftMs: number): HoldfastError {
    this.#context.onRejected?.()
    return circuitOpenError(leftMs)
  }

  #recordProbe(state: Extract<State, { kind: 'half-open' }>, failed: boolean): void {
    if (failed) {
      this.#recovery = { succeeded: 0 }
      // The circuit has opened again since this probe began.
      if (this.#state.kind === 'open') return
      this.#backoff = Math.min(backoffMax, this.#backoff * 2)
      this.#open({ probes: 'failed' })
      return
    }
    state.succeeded += 1
    state.recovery.succeeded += 1
    if (state.recovery.succeeded >= (this.#options.probes ?? 3)) this.#close()
  }

  #close(): void {
    this.#recovery = { succeeded: 0 }
    this.#backoff = 1
    this.#state = this.#closedState()
    this.#context.observer.event('circuitClosed')
  }

  /** @returns the time from which probes are admitted. */
  #open(reason: Readonly<Record<string, unknown>>): number {
    const { random } = this.#context.runtime
    const factor = this.#backoff * (1 + 0.1 * random.fraction('circuit-open'))
    const openMs = Math.round(this.#options.openMs * factor)
    const untilMs = this.#nowMs() + openMs
    this.#state = { kind: 'open', untilMs, factor }
    this.#context.observer.event('circuitOpened', { openMs, ...reason })
    return untilMs
  }

  #closedState(): State {
    const { everyMs, count = 100 } = this.#options
    const window =
      everyMs === undefined ? new CountWindow(count) : new TimeWindow(everyMs, this.#nowMs())
    return { kind: 'closed', window }
  }

  #nowMs(): number {
    return this.#context.runtime.clock.monotonicMs()
  }
}

function circuitOpenError(leftMs: number): HoldfastError {
  const message = 'the circuit is open: too many calls have failed, so this one was not made'
  return new HoldfastError('circuit-open', 'not-applied', message, {
    details: { retryAfterMs: Math.max(1, Math.ceil(leftMs)) },
  })
}
