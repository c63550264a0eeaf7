/**
 * The retries of a read followed by a compare-and-set.
 */
import { StoreBusyError } from '../../../core/errors/errors.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export const conflict: unique symbol = Symbol('conflict')

const conflictsMsMax = 60_000
/** A low cap, or a caller that has lost a few times would keep losing to new ones. */
const backoff = { baseMs: 1, capMs: 32 }

/** An error is never retried, because the write may have been applied. */
export async function retryConflicts<Result>(
  { clock, timers, random }: Runtime,
  subject: string,
  attempt: () => Promise<Result | typeof conflict>,
): Promise<Result> {
  const deadlineMs = clock.monotonicMs() + conflictsMsMax
  for (let conflicts = 1; ; conflicts += 1) {
    const result = await attempt()
    if (result !== conflict) return result
    if (clock.monotonicMs() >= deadlineMs) {
      throw new StoreBusyError(`other processes kept changing a key of ${subject} for a minute`)
    }
    await sleep(timers, backoffMs(backoff, random, 'store-backoff', conflicts))
  }
}
