/**
 * Ends the wait for a handler that hangs, or whose partition is lost. A partition has one handler at a time, so one timer
 * and one listener do for all its messages.
 */

import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { handlerTimeoutError } from '../queue/failure.ts'
import type { CallResult } from '../queue/handler.ts'
import type { HandlerCall } from '../queue/handler-call.ts'

interface RunningAttempt {
  readonly call: HandlerCall
  readonly endMs: number
  resolve(result: CallResult): void
}

export class AttemptGuard {
  readonly #runtime: Pick<Runtime, 'clock' | 'timers'>
  readonly #holdMaxMs: number
  readonly #lost: AbortSignal
  #current: RunningAttempt | undefined
  #timer: Timer | undefined

  constructor(runtime: Pick<Runtime, 'clock' | 'timers'>, holdMaxMs: number, lost: AbortSignal) {
    this.#runtime = runtime
    this.#holdMaxMs = holdMaxMs
    this.#lost = lost
    lost.addEventListener('abort', this.#onLost, { once: true })
  }

  /**
   * @param work must not reject.
   * @returns its result, or the error that ended the wait.
   */
  wait(call: HandlerCall, work: Promise<CallResult>): Promise<CallResult> {
    const { clock, timers } = this.#runtime
    return new Promise((resolve) => {
      const attempt = { call, endMs: clock.monotonicMs() + this.#holdMaxMs, resolve }
      this.#current = attempt
      this.#timer ??= timers.schedule(this.#holdMaxMs, this.#checkTimeout, { background: true })
      void work.then((result) => {
        if (this.#current === attempt) this.#current = undefined
        resolve(result)
      })
      if (this.#lost.aborted) this.#onLost()
    })
  }

  end(): void {
    this.#timer?.cancel()
    this.#lost.removeEventListener('abort', this.#onLost)
  }

  #abandon(error: Error): void {
    this.#current?.call.abort(error)
    this.#current?.resolve({ error })
    this.#current = undefined
  }

  readonly #checkTimeout = (): void => {
    const { clock, timers } = this.#runtime
    this.#timer = undefined
    if (this.#current === undefined) return
    const remainingMs = this.#current.endMs - clock.monotonicMs()
    if (remainingMs > 0)
      this.#timer = timers.schedule(remainingMs, this.#checkTimeout, { background: true })
    else this.#abandon(handlerTimeoutError(this.#holdMaxMs))
  }

  readonly #onLost = (): void => {
    this.#abandon(this.#lost.reason)
  }
}
