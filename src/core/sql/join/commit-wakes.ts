/**
 * Wakes a reader after the user's commit, which Holdfast cannot observe from inside the transaction. The reader is woken a few
 * times at growing intervals, and its regular poll finds later commits.
 */
import type { Timer, Timers } from '../../runtime/clock.ts'

/** Most transactions end within the first. */
const pausesMs = [5, 20, 100, 500, 2_000]

export interface CommitWakes {
  /** Call it after writing in a transaction. */
  onWrite(): void
  stop(): void
}

export function commitWakes(timers: Timers, wake: () => void): CommitWakes {
  let timer: Timer | undefined
  let pause = 0

  /** The first wake keeps the process alive, so that a script that ends after its commit still sends it. */
  function schedule(): void {
    timer = timers.schedule(pausesMs[pause] ?? 0, fire, { background: pause > 0 })
  }
  function fire(): void {
    timer = undefined
    wake()
    pause += 1
    if (pause < pausesMs.length) schedule()
  }

  return {
    onWrite() {
      // A pending first wake-up covers all writes until it fires.
      if (timer !== undefined && pause === 0) return
      timer?.cancel()
      pause = 0
      schedule()
    },
    stop() {
      timer?.cancel()
      pause = pausesMs.length
    },
  }
}
