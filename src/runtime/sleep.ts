/**
 * Abortable waits that leave no timer behind.
 */
import { CancelledError } from '../errors.ts'
import type { Timers } from './clock.ts'

/**
 * Resolves after `delayMs`.
 * @throws {CancelledError} the signal aborted first; its reason is the cause.
 */
export function sleep(
  timers: Timers,
  delayMs: number,
  options: { readonly signal?: AbortSignal | undefined; readonly background?: boolean } = {},
): Promise<void> {
  const { signal, background = false } = options
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(cancelled(signal))
    const timer = timers.schedule(
      delayMs,
      () => {
        signal?.removeEventListener('abort', abort)
        resolve()
      },
      { background },
    )
    const abort = (): void => {
      timer.cancel()
      reject(cancelled(signal))
    }
    signal?.addEventListener('abort', abort, { once: true })
  })
}

/** Waits until the work has settled or the time is up. It does not cancel the work, and never rejects. */
export async function settledWithin(
  timers: Timers,
  durationMs: number,
  work: Promise<unknown>,
): Promise<void> {
  const finished = new AbortController()
  const timeout = sleep(timers, durationMs, { signal: finished.signal })
  await Promise.allSettled([Promise.race([work, timeout])])
  finished.abort()
  await Promise.allSettled([timeout])
}

function cancelled(signal: AbortSignal | undefined): CancelledError {
  return new CancelledError('the wait was aborted', { cause: signal?.reason })
}
