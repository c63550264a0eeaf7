/**
 * What the hosts of a log do alike about a stalled disk: they report it, and they do not wait for it for ever when they stop.
 */
import type { Runtime } from '../../../runtime/runtime.ts'

export interface StallReports {
  stalled(forMs: number): void
  recovered(forMs: number): void
}

export interface DiskStall {
  /** Reports a change. @returns Whether there was one. */
  update(isStalled: boolean): boolean
  /**
   * Waits for `closing`, but no longer than five seconds or `stallMs`. After that it goes on in the background, and must keep
   * the folder locked until it ends, because a write may still reach the disk.
   */
  waitForClose(closing: Promise<void>): Promise<void>
}

const closeMsMin = 5_000

/** @param stallMs How long the protocol waits for a write before it calls the disk stalled. */
export function diskStall(
  { clock, timers }: Runtime,
  stallMs: number,
  reports: StallReports,
): DiskStall {
  let sinceMs: number | undefined

  function update(isStalled: boolean, waitedMs = stallMs): boolean {
    if (isStalled === (sinceMs !== undefined)) return false
    const nowMs = clock.monotonicMs()
    if (sinceMs === undefined) reports.stalled(waitedMs)
    else reports.recovered(Math.round(nowMs - sinceMs))
    sinceMs = isStalled ? nowMs - waitedMs : undefined
    return true
  }

  return {
    update,
    waitForClose: (closing) =>
      new Promise((resolve, reject) => {
        const waitMs = Math.max(closeMsMin, stallMs)
        const timer = timers.schedule(waitMs, () => {
          update(true, waitMs)
          resolve()
        })
        closing.finally(() => timer.cancel()).then(resolve, reject)
      }),
  }
}
