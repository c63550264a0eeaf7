/**
 * Keeps the process alive while calls are pending. The drivers' own sockets are unreferenced, so that a script exits when
 * its last call has returned. Consumers, services and schedules are kept alive by their node.
 */
import type { Timer, Timers } from '../clock.ts'

export interface ProcessHold {
  begin(): void
  /** Call this once for each `begin`. */
  end(): void
  /** Keeps the process alive until `call` settles. */
  during<Result>(call: Promise<Result>): Promise<Result>
}

const hourMs = 3_600_000

export function processHold(timers: Timers): ProcessHold {
  let calls = 0
  let timer: Timer | undefined
  const renew = (): void => {
    timer = calls === 0 ? undefined : timers.schedule(hourMs, renew)
  }
  const begin = (): void => {
    calls += 1
    if (calls > 1) return
    if (timer?.setBackground) timer.setBackground(false)
    else renew()
  }
  const end = (): void => {
    calls -= 1
    if (calls > 0) return
    if (timer?.setBackground) timer.setBackground(true)
    else timer?.cancel()
  }
  return {
    begin,
    end,
    during(call) {
      begin()
      call.then(end, end)
      return call
    },
  }
}

/** Unreferences a socket, timer or client. It may come from a library's internals, so it may be anything. */
export function unref(handle: unknown): void {
  ;(handle as { unref?(): unknown } | undefined)?.unref?.()
}
