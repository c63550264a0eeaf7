/**
 * Ends the wait for a handler that hangs, or whose partition is lost. A partition has one handler at a time, so one timer
 * and one listener do for all its messages.
 */

import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { handlerTimeoutError } from '../queue/failure.ts'
import type { CallResult } from '../queue/handler.ts'
import type { HandlerCall } from '../queue/handler-call.ts'

export interface AttemptGuard {
  /**
   * @param work must not reject.
   * @returns its result, or the error that ended the wait.
   */
  wait(call: HandlerCall, work: Promise<CallResult>): Promise<CallResult>
  end(): void
}

interface RunningAttempt {
  readonly call: HandlerCall
  readonly endMs: number
  resolve(result: CallResult): void
}

export function createAttemptGuard(
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  holdMaxMs: number,
  lost: AbortSignal,
): AttemptGuard {
  let current: RunningAttempt | undefined
  let timer: Timer | undefined

  function abandon(error: Error): void {
    current?.call.abort(error)
    current?.resolve({ error })
    current = undefined
  }
  function checkTimeout(): void {
    timer = undefined
    if (current === undefined) return
    const remainingMs = current.endMs - clock.monotonicMs()
    if (remainingMs > 0) timer = timers.schedule(remainingMs, checkTimeout, { background: true })
    else abandon(handlerTimeoutError(holdMaxMs))
  }
  const onLost = (): void => abandon(lost.reason)
  lost.addEventListener('abort', onLost, { once: true })

  return {
    wait: (call, work) =>
      new Promise((resolve) => {
        const attempt = { call, endMs: clock.monotonicMs() + holdMaxMs, resolve }
        current = attempt
        timer ??= timers.schedule(holdMaxMs, checkTimeout, { background: true })
        void work.then((result) => {
          if (current === attempt) current = undefined
          resolve(result)
        })
        if (lost.aborted) onLost()
      }),
    end() {
      timer?.cancel()
      lost.removeEventListener('abort', onLost)
    },
  }
}
