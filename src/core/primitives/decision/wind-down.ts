/**
 * What a runner still works on between the start of its node's stop and its own drain. Code that the node drains may await a
 * decision, so those go on. The others are left to other processes, because the end of the stop could cut a step short.
 */

import { isCausedByClosed } from '../../errors/causes.ts'
import { errorFields } from '../../errors/describe-error.ts'
import type { Observer } from '../../observability/observer.ts'
import type { AwaitedKeys } from './completion-waiters.ts'

export interface AwaitedKind {
  readonly prefix: string
  /** The callers in this process that wait for its decisions. Without it, the kind runs as usual until the drain. */
  readonly waiters?: readonly AwaitedKeys[]
}

/** The poll interval while winding down. A poll reads the store only if there is something that it may claim. */
export const windDownPollMs = 250

export class WindDown {
  hasBegun = false
  /** The keys of decisions that need something which has already stopped in this process. */
  readonly #interrupted = new Set<string>()
  readonly #observer: Observer

  constructor(observer: Observer) {
    this.#observer = observer
  }

  interruptIfClosed(key: string, error: unknown): boolean {
    if (!this.hasBegun || !isCausedByClosed(error)) return false
    this.#interrupted.add(key)
    this.#observer.event('decisionInterrupted', { key, ...errorFields(error) })
    return true
  }

  allows(kind: AwaitedKind | undefined, key: string): boolean {
    if (!this.hasBegun || kind?.waiters === undefined) return true
    return !this.#interrupted.has(key) && kind.waiters.some((waiters) => waiters.has(key))
  }

  /** Whether a poll could find a decision of this kind to claim. */
  seeks({ prefix, waiters }: AwaitedKind, inFlight: ReadonlyMap<string, unknown>): boolean {
    if (!this.hasBegun || waiters === undefined) return true
    for (const awaited of waiters)
      for (const key of awaited.keys())
        if (key.startsWith(prefix) && !inFlight.has(key) && !this.#interrupted.has(key)) return true
    return false
  }
}
