/**
 * Crash-loop protection for a singleton worker that must not skip its input. A mark is stored before the work begins and
 * removed when it has got somewhere, so marks that pile up count processes that died at the same place.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import { exponentialMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/sleep.ts'

export interface CrashMark {
  readonly crashes: number
  /** The input that was being processed. Empty if unknown. */
  readonly suspect: string
}

export interface CrashMarks {
  read(): Promise<CrashMark | undefined>
  write(mark: CrashMark | undefined): Promise<unknown>
}

export interface GuardedWork {
  /** Several processes have died here: process one input at a time, and name each first. */
  readonly isCareful: boolean
  name(suspect: string): Promise<unknown>
  /** The work is past the place where it began. Cheap after the first call. */
  survived(): Promise<void>
}

const crashesMax = 5
const pauses = { baseMs: 10_000, capMs: 600_000 }

/** @returns runs the work of one holder of the lease. From `crashesMax` on, it reports and pauses first. */
export function crashGuard(
  { runtime, observer }: HoldfastNode,
  task: string,
  marks: CrashMarks,
  signal: AbortSignal,
): (work: (guarded: GuardedWork) => Promise<void>) => Promise<void> {
  /** An outage can keep this process from removing its own mark. That is no crash. */
  let ownCrashes: number | undefined

  return async (work) => {
    const { crashes: marked = 0, suspect = '' } = (await marks.read()) ?? {}
    const crashes = marked === ownCrashes ? marked - 1 : marked
    if (crashes >= crashesMax) {
      const pauseMs = exponentialMs(pauses, crashes - crashesMax + 1)
      observer.event('crashLoopPaused', { task, crashes, pauseMs, ...(suspect && { suspect }) })
      await sleep(runtime.timers, pauseMs, { signal, background: true })
    }
    ownCrashes = crashes + 1
    await marks.write({ crashes: ownCrashes, suspect })
    const guarded = {
      isCareful: crashes > 1,
      name: (suspect: string) => marks.write({ crashes: crashes + 1, suspect }),
      async survived() {
        if (ownCrashes === undefined) return
        await marks.write(undefined)
        ownCrashes = undefined
        guarded.isCareful = false
        if (crashes >= crashesMax) observer.event('backgroundRecovered', { task })
      },
    }
    try {
      await work(guarded)
    } finally {
      // The caller reports the failure of the work, and `ownCrashes` covers a mark that stays.
      await guarded.survived().catch(() => {})
    }
  }
}
