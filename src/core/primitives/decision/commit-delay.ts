/**
 * Group commit for decisions, after `commit_delay` and `commit_siblings` of Postgres. Stores batch the writes of one event loop
 * tick, but responses from other services arrive in different ticks. While many decisions are in flight, a write therefore
 * waits briefly for others.
 */
import type { Timer } from '../../runtime/clock.ts'
import type { Runtime } from '../../runtime/runtime.ts'

/** With fewer decisions in flight, no write waits. */
const siblingsMin = 12
const delayMaxMs = 50
/** The longest delay, as a share of the time that the work before the write took. */
const delayShare = 1 / 4
/** A group is complete with this share of the decisions in flight, so that the others keep the services busy. */
const groupShare = 1 / 3

/** Resolves when the write should be sent, or returns `undefined` if that is now. */
export type CommitDelay = (workedMs: number) => Promise<void> | undefined

export function createCommitDelay({ clock, timers }: Runtime, inFlight: () => number): CommitDelay {
  const waiters: (() => void)[] = []
  let timer: Timer | undefined
  let releaseAtMs = Number.POSITIVE_INFINITY

  function release(): undefined {
    timer?.cancel()
    releaseAtMs = Number.POSITIVE_INFINITY
    for (const resolve of waiters.splice(0)) resolve()
  }

  return (workedMs) => {
    const siblings = inFlight()
    const delayMs = Math.floor(Math.min(delayMaxMs, workedMs * delayShare))
    if (siblings < siblingsMin || delayMs < 1 || waiters.length + 1 >= siblings * groupShare)
      return release()
    const atMs = clock.monotonicMs() + delayMs
    if (atMs < releaseAtMs) {
      timer?.cancel()
      timer = timers.schedule(delayMs, release)
      releaseAtMs = atMs
    }
    return new Promise((resolve) => waiters.push(resolve))
  }
}
