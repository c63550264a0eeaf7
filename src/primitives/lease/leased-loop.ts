/**
 * A singleton worker: of all processes that run this loop, only the holder of a lease works. After a failure it releases the
 * lease, so that another process can try. The work must tolerate a paused worker overlapping with the next one.
 */
import { retryAfterMsOf } from '../../errors/retry-after.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { HeldLease, LeaseHolder } from './lease-holder.ts'

export interface LeasedLoop {
  readonly leases: LeaseHolder
  readonly name: string
  readonly over: AbortSignal
  /** The label of the random stream for the backoff. */
  readonly label: string
  /** The longest pause after a failure, unless its error asks for more. Default 30_000. */
  readonly retryMsMax?: number
  work(isHeld: () => boolean, progressed: () => void, lease: HeldLease): Promise<void>
  failed(error: unknown, retryMs: number): void
}

/** Runs until `signal` aborts. Never rejects. */
export async function leasedLoop({ timers, random }: Runtime, loop: LeasedLoop): Promise<void> {
  const { leases, name, over, retryMsMax = 30_000 } = loop
  const afterFailure = { baseMs: 200, capMs: retryMsMax, jitter: 'equal' } as const
  let failures = 0
  const progressed = (): void => {
    failures = 0
  }
  while (!over.aborted) {
    try {
      const right = await leases.acquire(name, { signal: over })
      try {
        await loop.work(() => !over.aborted && right.isHeld(), progressed, right)
      } finally {
        await right.release()
      }
      progressed()
    } catch (error) {
      if (over.aborted) break
      failures += 1
      const ownMs = backoffMs(afterFailure, random, loop.label, failures)
      const retryMs = Math.max(ownMs, retryAfterMsOf(error))
      loop.failed(error, retryMs)
      await sleep(timers, retryMs, { signal: over, background: true }).catch(() => {})
    }
  }
}
