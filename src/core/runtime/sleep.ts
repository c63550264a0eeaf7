/**
 * Abortable waits that leave no timer behind.
 */
import { CancelledError } from '../errors/errors.ts'
import type { Timer, TimerOptions, Timers } from './clock.ts'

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

const timeoutSteps = 4

/**
 * A timeout for another party's response. A blocked event loop runs its timers before it reads its sockets, so a plain timer
 * would blame a healthy server. This one counts in steps, and a stall of any length uses up only one.
 */
export function scheduleTimeout(
  timers: Pick<Timers, 'schedule'>,
  timeoutMs: number,
  onTimeout: () => void,
  options?: TimerOptions,
): Timer {
  let stepsLeft = timeoutSteps
  let timer = timers.schedule(timeoutMs / timeoutSteps, step, options)
  function step(): void {
    stepsLeft -= 1
    if (stepsLeft === 0) onTimeout()
    else timer = timers.schedule(timeoutMs / timeoutSteps, step, options)
  }
  return { cancel: () => timer.cancel() }
}

function cancelled(signal: AbortSignal | undefined): CancelledError {
  return new CancelledError('the wait was aborted', { cause: signal?.reason })
}
