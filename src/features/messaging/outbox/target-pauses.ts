/**
 * The destinations that a relay has paused after a failure, each with its own backoff and its own outage report.
 */
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'

export const retryBackoff = { baseMs: 100, capMs: 30_000, jitter: 'equal' } as const

interface Pause {
  readonly untilMs: number
  readonly failures: number
  /** This process cannot send to the destination, although another might. */
  readonly isUnknown: boolean
}

/** A pause outlasts its `untilMs`, and ends only when a retry has succeeded. */
export class TargetPauses {
  readonly #node: HoldfastNode
  readonly #outbox: string
  readonly #signal: AbortSignal
  readonly #pauses = new Map<string, Pause>()
  readonly #outages = new Map<string, Outage>()

  constructor(node: HoldfastNode, outbox: string, signal: AbortSignal) {
    this.#node = node
    this.#outbox = outbox
    this.#signal = signal
  }

  get targets(): readonly string[] {
    return [...this.#pauses.keys()]
  }

  has(target: string): boolean {
    return this.#pauses.has(target)
  }

  /** When the target may be tried again, on the monotonic clock. 0 if it is not paused. */
  untilMs(target: string): number {
    return this.#pauses.get(target)?.untilMs ?? 0
  }

  hasUnknownDestination(): boolean {
    return [...this.#pauses.values()].some(({ isUnknown }) => isUnknown)
  }

  outageOf(to: string): Outage {
    const known = this.#outages.get(to)
    if (known !== undefined) return known
    const outage = trackOutage(this.#node, {
      task: `the relay of outbox "${this.#outbox}" to ${to}`,
      fields: { outbox: this.#outbox, to },
      failedEvent: 'outboxBlocked',
      signal: this.#signal,
    })
    this.#outages.set(to, outage)
    return outage
  }

  pause(target: string, error: unknown): void {
    const { clock, random } = this.#node.runtime
    const existing = this.#pauses.get(target)
    // Only the first failure of a round extends the backoff.
    if (existing !== undefined && existing.untilMs > clock.monotonicMs()) return
    const failures = (existing?.failures ?? 0) + 1
    const pauseMs = backoffMs(retryBackoff, random, 'outbox-pause', failures)
    const isUnknown = isHoldfastError(error) && error.code === 'configuration'
    this.#pauses.set(target, { untilMs: clock.monotonicMs() + pauseMs, failures, isUnknown })
    this.outageOf(target).failed(error, { retryMs: Math.round(pauseMs) })
  }

  /** Ends the pauses that had expired when these targets were tried. Another relay may have sent what a pause was for. */
  resume(targets: Iterable<string>, triedAtMs: number): void {
    for (const target of targets) {
      if (this.untilMs(target) > triedAtMs) continue
      this.#pauses.delete(target)
      this.#outages.get(target)?.recovered()
    }
  }
}
