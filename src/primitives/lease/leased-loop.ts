/**
 * A singleton worker: of all processes that run this loop, the holder of a lease works. After a failure it gives the
 * lease back, so that another process can try. A paused worker can overlap with the next one; the work must bear that.
 */
import { backoffMs } from '../../runtime/backoff.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { LeaseHolder } from './lease-holder.ts'

export interface LeasedLoop {
  readonly leases: LeaseHolder
  readonly name: string
  readonly over: AbortSignal
  /** Of the random stream for pauses. */
  readonly label: string
  /** @param progressed resets the backoff. */
  work(isHeld: () => boolean, progressed: () => void): Promise<void>
  failed(error: unknown, retryMs: number): void
}

const afterFailure = { baseMs: 200, capMs: 30_000, jitter: 'equal' } as const

/** Runs until `over` aborts. Never rejects. */
export async function leasedLoop({ timers, random }: Runtime, loop: LeasedLoop): Promise<void> {
  const { leases, name, over } = loop
  let failures = 0
  const progressed = (): void => {
    failures = 0
  }
  while (!over.aborted) {
    try {
      const right = await leases.acquire(name, { signal: over })
      try {
        await loop.work(() => !over.aborted && right.isHeld(), progressed)
      } finally {
        await right.release()
      }
      progressed()
    } catch (error) {
      if (over.aborted) break
      failures += 1
      const retryMs = backoffMs(afterFailure, random, loop.label, failures)
      loop.failed(error, retryMs)
      await sleep(timers, retryMs, { signal: over, background: true }).catch(() => {})
    }
  }
}
