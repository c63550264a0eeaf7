/**
 * A singleton worker: of all processes that run this loop, only the holder of a lease works. After a failure it releases the
 * lease, so that another process can try. The work must tolerate a paused worker overlapping with the next one.
 */
import { retryAfterMsOf } from '../../errors/retry-after.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { HeldLease, LeaseHolder } from './lease-holder.ts'

export interface LeasedLoopOptions {
  readonly leases: LeaseHolder
  readonly name: string
  readonly signal: AbortSignal
  /** The label of the random stream for the backoff. */
  readonly label: string
  /** The longest pause after a failure, unless its error asks for more. Default 30_000. */
  readonly retryMsMax?: number
  work(isHeld: () => boolean, resetBackoff: () => void, lease: HeldLease): Promise<void>
  onError(error: unknown, retryMs: number): void
}

/** Runs until `signal` aborts. Never rejects. */
export async function runWithLease(
  { timers, random }: Runtime,
  loop: LeasedLoopOptions,
): Promise<void> {
  const { leases, name, signal, retryMsMax = 30_000 } = loop
  const backoff = { baseMs: 200, capMs: retryMsMax, jitter: 'equal' } as const
  let failures = 0
  const resetBackoff = (): void => {
    failures = 0
  }
  while (!signal.aborted) {
    try {
      const lease = await leases.acquire(name, { signal })
      try {
        await loop.work(() => !signal.aborted && lease.isHeld(), resetBackoff, lease)
      } finally {
        await lease.release()
      }
      resetBackoff()
    } catch (error) {
      if (signal.aborted) break
      failures += 1
      const delayMs = backoffMs(backoff, random, loop.label, failures)
      const retryMs = Math.max(delayMs, retryAfterMsOf(error))
      loop.onError(error, retryMs)
      await sleep(timers, retryMs, { signal, background: true }).catch(() => {})
    }
  }
}
