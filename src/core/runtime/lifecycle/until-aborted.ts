/**
 * Waiting for shared work with the signal of one caller.
 */
import { CancelledError } from '../../errors/errors.ts'

/** Ends the wait, not the work. The signal must not have aborted yet. */
export function untilAborted<Result>(
  work: Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  if (signal === undefined) return work
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(abortedWaitError(signal))
    signal.addEventListener('abort', abort, { once: true })
    work.finally(() => signal.removeEventListener('abort', abort)).then(resolve, reject)
  })
}

export function abortedWaitError(signal: AbortSignal): CancelledError {
  return new CancelledError('the wait was aborted', { cause: signal.reason })
}
