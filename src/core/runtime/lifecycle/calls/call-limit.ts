/**
 * Lets a caller leave at its time limit or on its signal, while its request goes on and is cleaned up behind it. A request that
 * has been sent cannot be taken back, and a silent server would otherwise keep the caller until the driver's own timeout.
 */
import {
  CancelledError,
  DeadlineExceededError,
  OutcomeUnknownError,
} from '../../../errors/errors.ts'
import type { Runtime } from '../../runtime.ts'
import { onAbort } from '../shared-signal.ts'

export interface CallLimit<Result> {
  /** For messages: `search() of the index "products"`. */
  readonly subject: string
  readonly signal?: AbortSignal | undefined
  readonly timeoutMs?: number | undefined
  /** The outcome for a caller that leaves. `not-applied` is right only if the call changes nothing, or `undo` reverts it. */
  readonly outcome: 'not-applied' | 'unknown'
  /** Gives back a result that arrives after the caller has left, such as a lease or a connection. */
  readonly undo?: (result: Result) => unknown
}

/**
 * Wrap the whole call, including the opening of its port. `work` is not called if the signal has already aborted. A failure
 * after the caller has left is dropped, because the caller has had its error.
 * @throws {DeadlineExceededError} `timeoutMs` has passed.
 * @throws {CancelledError | OutcomeUnknownError} the signal has aborted.
 */
export function limitCall<Result>(
  { timers, tasks }: Pick<Runtime, 'timers' | 'tasks'>,
  { subject, signal, timeoutMs, outcome, undo }: CallLimit<Result>,
  work: () => Promise<Result>,
): Promise<Result> {
  if (signal === undefined && timeoutMs === undefined) return work()
  return new Promise((resolve, reject) => {
    if (signal?.aborted) throw abortError(subject, signal, 'not-applied')
    const request = work()
    const aborted = (): void => leave(abortError(subject, signal as AbortSignal, outcome))
    const timedOut = (): void =>
      leave(new DeadlineExceededError(outcome, `${subject} did not end within ${timeoutMs} ms`))
    const unlisten = signal && onAbort(signal, aborted)
    const timer = timeoutMs === undefined ? undefined : timers.schedule(timeoutMs, timedOut)

    function settle<Value>(finish: (value: Value) => void, value: Value): void {
      unlisten?.()
      timer?.cancel()
      finish(value)
    }

    function leave(error: Error): void {
      settle(reject, error)
      if (undo === undefined) return
      tasks.spawn(`the cleanup after ${subject}`, async () => {
        const [late] = await Promise.allSettled([request])
        if (late.status === 'fulfilled') await undo(late.value)
      })
    }

    request.then(
      (result) => settle(resolve, result),
      (error: unknown) => settle(reject, error),
    )
    if (signal?.aborted) aborted()
  })
}

function abortError(
  subject: string,
  { reason: cause }: AbortSignal,
  outcome: 'not-applied' | 'unknown',
): Error {
  return outcome === 'unknown'
    ? new OutcomeUnknownError(`${subject} was aborted, and may still take effect`, { cause })
    : new CancelledError(`${subject} was aborted`, { cause })
}
