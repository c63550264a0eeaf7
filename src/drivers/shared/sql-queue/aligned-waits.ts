/**
 * Lets the idle consumers of a store wake together, so that their polls can share a statement. When one wait times out,
 * every other wait that is at least half over ends with it. Waits of the same length therefore soon fall into step.
 */
import type { Notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

/** Resolves on a notification, on abort, or after `maxMs / 2` to `maxMs`. It does not keep the process alive. */
export type AlignedWait = (woken: Notifier, maxMs: number, signal: AbortSignal) => Promise<void>

export function alignedWaits({ clock, timers }: Pick<Runtime, 'clock' | 'timers'>): AlignedWait {
  const halfOverAtMs = new Map<Notifier, number>()

  function onTimeout(woken: Notifier): void {
    const nowMs = clock.monotonicMs()
    // Once each: a second notification would end the next wait too.
    for (const [waiter, atMs] of halfOverAtMs)
      if (waiter === woken || atMs <= nowMs) waiter.notify()
  }

  return async (woken, maxMs, signal) => {
    halfOverAtMs.set(woken, clock.monotonicMs() + maxMs / 2)
    const timer = timers.schedule(maxMs, () => onTimeout(woken), { background: true })
    await woken.wait({ signal })
    timer.cancel()
    halfOverAtMs.delete(woken)
  }
}
