/**
 * Waits until enough standbys have everything that is visible on the primary. Concurrent callers share their polls.
 *
 * A successful COMMIT does not prove this. Postgres reports success when its wait for a standby is cancelled, shows
 * unconfirmed commits after a restart, and never waits for a transaction that has only read them.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { ReplicationProgress, ServerGroup } from './server.ts'

interface Waiter {
  /** The primary's position at the first poll that started after this waiter arrived. */
  position?: bigint
  readonly endMs: number
  end(isConfirmed: boolean): void
}

/** The function gives `false` after `ttlMs`, on abort, or if the primary is gone. */
export function createCommitConfirmer(
  { clock, timers, tasks }: Runtime,
  { confirmedBy, ttlMs }: ServerGroup,
  progress: () => Promise<ReplicationProgress>,
): (signal: AbortSignal) => Promise<boolean> {
  const waiters = new Set<Waiter>()
  let isPolling = false

  function settle(waiter: Waiter, { position, standbys }: ReplicationProgress): void {
    waiter.position ??= position
    const needed = waiter.position
    if (standbys.filter((has) => has >= needed).length >= confirmedBy) waiter.end(true)
    else if (clock.monotonicMs() >= waiter.endMs) waiter.end(false)
  }

  async function poll(): Promise<void> {
    for (let misses = 0; waiters.size > 0; ) {
      if (misses > 2) await sleep(timers, Math.min(misses - 2, 50))
      const batch = [...waiters]
      const current = await progress().catch(() => undefined)
      for (const waiter of batch) {
        if (current === undefined) waiter.end(false)
        else settle(waiter, current)
      }
      misses = batch.every((waiter) => waiters.has(waiter)) ? misses + 1 : 0
    }
    isPolling = false
  }

  return (signal) =>
    new Promise((resolve) => {
      if (signal.aborted) return resolve(false)
      const waiter: Waiter = {
        endMs: clock.monotonicMs() + ttlMs,
        end(isConfirmed) {
          waiters.delete(waiter)
          resolve(isConfirmed)
        },
      }
      // The signal belongs to this call alone, so the listener needs no removal.
      signal.addEventListener('abort', () => waiter.end(false))
      waiters.add(waiter)
      if (isPolling) return
      isPolling = true
      tasks.spawn('commit-confirmation', poll)
    })
}
