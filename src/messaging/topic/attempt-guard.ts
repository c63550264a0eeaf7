/**
 * Ends the wait for a handler that hangs, or whose partition is lost. A partition has one handler at a time, so one timer
 * and one listener do for all its messages.
 */

import type { Timer } from '../../runtime/clock.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { overdue } from '../queue/failure.ts'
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

interface Waiting {
  readonly call: HandlerCall
  readonly endMs: number
  resolve(result: CallResult): void
}

export function attemptGuard(
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
  holdMaxMs: number,
  lost: AbortSignal,
): AttemptGuard {
  let current: Waiting | undefined
  let timer: Timer | undefined

  function give(error: Error): void {
    current?.call.abort(error)
    current?.resolve({ error })
    current = undefined
  }
  function watch(): void {
    timer = undefined
    if (current === undefined) return
    const leftMs = current.endMs - clock.monotonicMs()
    if (leftMs > 0) timer = timers.schedule(leftMs, watch, { background: true })
    else give(overdue(holdMaxMs))
  }
  const lose = (): void => give(lost.reason)
  lost.addEventListener('abort', lose, { once: true })

  return {
    wait: (call, work) =>
      new Promise((resolve) => {
        const mine = { call, endMs: clock.monotonicMs() + holdMaxMs, resolve }
        current = mine
        timer ??= timers.schedule(holdMaxMs, watch, { background: true })
        void work.then((result) => {
          if (current === mine) current = undefined
          resolve(result)
        })
        if (lost.aborted) lose()
      }),
    end() {
      timer?.cancel()
      lost.removeEventListener('abort', lose)
    },
  }
}
