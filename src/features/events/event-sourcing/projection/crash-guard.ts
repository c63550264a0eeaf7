/**
 * Crash-loop protection for a singleton worker that must not skip its input. A mark is stored before the work starts and
 * removed once it makes progress, so the mark counts the processes that crashed at the same input.
 */
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { exponentialMs } from '../../../../core/runtime/backoff.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'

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
  /** Several processes have crashed here, so the worker must process one input at a time and pass each to `name` first. */
  readonly isCareful: boolean
  name(suspect: string): Promise<unknown>
  /** Records that the work has made progress. It is cheap after the first call. */
  survived(): Promise<void>
}

const crashesMax = 5
const backoff = { baseMs: 10_000, capMs: 600_000 }

/** Returns a function that runs the work of one lease holder. After `crashesMax` crashes, it reports them and pauses first. */
export function createCrashGuard(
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
      const pauseMs = exponentialMs(backoff, crashes - crashesMax + 1)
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
