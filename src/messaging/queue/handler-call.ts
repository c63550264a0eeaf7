/**
 * A call of a handler, with the deliveries it works on. There is one for each message, so it is light: its abort
 * signal exists only if the handler asks for it.
 */

import type { Delivery } from '../../ports/queue-store.ts'
import type { Deadline } from '../../runtime/lifecycle/deadlines.ts'

export class HandlerCall {
  readonly deliveries: readonly Delivery[]
  /** When `holdMaxMs` is over. Absent until the handler starts. */
  deadline: Deadline | undefined
  /** Settled or given back: what the handler still says does not count. */
  isOver = false
  /** Why it should stop. */
  reason: Error | undefined
  #abort: AbortController | undefined

  constructor(deliveries: readonly Delivery[]) {
    this.deliveries = deliveries
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.reason !== undefined) this.#abort.abort(this.reason)
    }
    return this.#abort.signal
  }

  /** The first reason counts. */
  abort(reason: Error): void {
    if (this.reason !== undefined) return
    this.reason = reason
    this.#abort?.abort(reason)
  }

  /** A handler that fails because it was told to stop says nothing new. */
  isToldReason(error: unknown): boolean {
    if (this.reason === undefined) return false
    try {
      return error === this.reason || (error instanceof Error && error.cause === this.reason)
    } catch {
      return false // a getter or a proxy threw; the caller reports it as a failure
    }
  }
}
