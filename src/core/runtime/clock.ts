/**
 * Clocks and timers. The wall clock can be compared with a date, but it jumps and drifts. The monotonic clock never goes back,
 * but means nothing on another machine or after a reboot. Durations and leases use the monotonic clock, and only due dates use
 * the wall clock.
 */
export interface Clock {
  /** Milliseconds since 1970 UTC. May jump either way. Never compare it with another machine's. */
  wallMs(): number
  /**
   * Fractional milliseconds since some instant of this boot. It never decreases. All processes of a machine read the same
   * clock, so they can share readings together with `bootId`. It may stop while a virtual machine is suspended, so fencing is
   * still needed.
   */
  monotonicMs(): number
  /** Names the boot that `monotonicMs` counts from. Readings under different ids are not comparable. */
  readonly bootId: string
}

export interface Timers {
  /**
   * Calls back once, not before `delayMs` have passed on the monotonic clock; how much later depends
   * on the load, so check the clock again when it matters. Any delay from 0 to 100 years is allowed.
   */
  schedule(delayMs: number, callback: () => void, options?: TimerOptions): Timer
  /**
   * Calls back once at the end of this event loop tick, so that the requests of one tick can be batched. It keeps the process
   * alive only until then.
   */
  defer(callback: () => void): void
  /**
   * As `defer`, but in the async context in which the runtime was created, so the callback inherits no `AsyncLocalStorage`
   * value from its caller. Absent where `defer` passes on no context.
   */
  readonly deferIsolated?: (callback: () => void) => void
  /** Calls `work` at once, in the async context of `deferIsolated`. Absent where timers pass on no context. */
  readonly runIsolated?: <Result>(work: () => Result) => Result
}

export interface TimerOptions {
  /** A background timer does not keep the process alive, and does not inherit its caller's async context. Default `false`. */
  readonly background?: boolean
}

export interface Timer {
  /** Safe to repeat, and after the timer has fired. */
  cancel(): void
  /** Changes `background`, which costs far less than a new timer. Absent where timers are cheap. */
  setBackground?(isBackground: boolean): void
}
