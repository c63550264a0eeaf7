/**
 * One invocation of a handler, with its deliveries. There is one for each message, so the abort signal is created lazily.
 */

import type { Delivery } from '../../../core/ports/queue-store.ts'
import type { Deadline } from '../../../core/runtime/lifecycle/deadlines.ts'

export class HandlerCall {
  readonly deliveries: readonly Delivery[]
  /** When `holdMaxMs` is over. Absent until the handler starts. */
  deadline: Deadline | undefined
  /** The deliveries are settled or released, so a later result of the handler is ignored. */
  hasEnded = false
  /** The abort reason. */
  reason: Error | undefined
  #abort: AbortController | undefined

  constructor(deliveries: readonly Delivery[]) {
    this.deliveries = deliveries
  }

  get hasStarted(): boolean {
    return this.deadline !== undefined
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

  /** Whether the handler failed only because it was aborted. */
  isAbortReason(error: unknown): boolean {
    if (this.reason === undefined) return false
    try {
      return error === this.reason || (error instanceof Error && error.cause === this.reason)
    } catch {
      return false // a getter or a proxy threw; the caller reports it as a failure
    }
  }
}
