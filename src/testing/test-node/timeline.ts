/**
 * Virtual clocks and timers. A timer that the node sets at an instant at which nothing happens is a poll. Polls may be
 * postponed, so a month of idle workers costs a few dozen of them.
 */
import type { Clock, Timer } from '../../core/runtime/clock.ts'
import type { Scope } from './scopes.ts'

export interface VirtualTimer {
  readonly atMs: number
  readonly scope: Scope
  readonly isBackground: boolean
  /** May be postponed. That is decided when time moves on from the instant at which it was set. */
  isPoll: boolean
  fire(): void
}

/** No poll has a longer interval. */
export const pollMsMax = 65_000
/** A shorter timer collects a batch. Calls wait for it, so it is never postponed. */
const pollMsMin = 5
/** The interval of the timer that keeps a started node's process alive. */
const keepAliveMs = 3_600_000

export class Timeline {
  /** Virtual time since the start. */
  nowMs = 0
  /** When something last happened: a call, a handler, or a due time. */
  activeAtMs = 0
  readonly clock: Clock
  /** Its monotonic time leaves out what was skipped, so a lease survives the postponement of its renewal. */
  readonly leaseClock: Clock
  /** In the order of firing. */
  #timers: VirtualTimer[] = []
  #undecided: VirtualTimer[] = []
  #skippedMs = 0

  constructor(startMs: number) {
    const wallMs = (): number => startMs + Math.floor(this.nowMs)
    this.clock = { wallMs, monotonicMs: () => this.nowMs, bootId: 'test' }
    this.leaseClock = { wallMs, monotonicMs: () => this.nowMs - this.#skippedMs, bootId: 'test' }
  }

  get timers(): readonly VirtualTimer[] {
    return this.#timers
  }

  noteActivity(): void {
    this.activeAtMs = this.nowMs
  }

  add(delayMs: number, scope: Scope, isBackground: boolean, fire: () => void): Timer {
    const isNodeTimer = scope.kind === 'node' || scope.kind === 'call'
    const isKeepAlive = scope.kind === 'node' && delayMs === keepAliveMs
    const atMs = this.nowMs + Math.ceil(delayMs)
    const timer: VirtualTimer = { atMs, scope, isBackground, isPoll: isKeepAlive, fire }
    this.#timers.splice(this.#timers.findLastIndex((other) => other.atMs <= atMs) + 1, 0, timer)
    if (isNodeTimer && delayMs >= pollMsMin && delayMs <= pollMsMax) this.#undecided.push(timer)
    return {
      cancel: () => {
        const index = this.#timers.indexOf(timer)
        if (index >= 0) this.#timers.splice(index, 1)
      },
    }
  }

  takeDue(): VirtualTimer | undefined {
    const [first] = this.#timers
    return first !== undefined && first.atMs <= this.nowMs ? this.#timers.shift() : undefined
  }

  /** Call it when all work of this instant is done. */
  endInstant(): void {
    if (this.activeAtMs < this.nowMs) for (const timer of this.#undecided) timer.isPoll = true
    this.#undecided = []
  }

  moveTo(atMs: number): void {
    const firstMs = this.#timers[0]?.atMs ?? atMs
    this.#skippedMs += Math.max(0, atMs - Math.max(firstMs, this.nowMs))
    this.nowMs = atMs
  }

  /** Drops the timers of a dead process, and lets `leaseMs` pass for its leases. */
  reset(leaseMs: number): void {
    this.#timers = []
    this.#undecided = []
    this.#skippedMs -= leaseMs
    this.noteActivity()
  }
}
