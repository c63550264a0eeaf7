/**
 * Retries a whole transaction after a conflict, with exponential backoff and jitter.
 */
import { CancelledError, ClosedError, StoreBusyError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export interface ConflictRetry {
  readonly name: string
  readonly attemptsMax: number
  readonly signal: AbortSignal | undefined
  /** `true` only if the attempt is surely rolled back. */
  isConflict(error: unknown): boolean
}

const backoff = { baseMs: 4, capMs: 500 }

/** @throws {StoreBusyError} every attempt met a conflict. Other errors pass through at once. */
export async function retryConflicts<Result>(
  node: HoldfastNode,
  { name, attemptsMax, signal, isConflict }: ConflictRetry,
  run: (attempt: number) => Promise<Result>,
): Promise<Result> {
  const { timers, random } = node.runtime
  for (let attempt = 1; ; attempt += 1) {
    if (node.signal.aborted) throw new ClosedError('the node was stopped')
    if (signal?.aborted)
      throw new CancelledError('aborted before it began', { cause: signal.reason })
    try {
      return await run(attempt)
    } catch (cause) {
      if (!isConflict(cause)) throw cause
      node.observer.count('transactionConflicts', { name })
      if (attempt === attemptsMax) {
        const message = `transaction "${name}" had a conflict in each of ${attemptsMax} attempts`
        throw new StoreBusyError(message, { cause, details: { name, attemptsMax } })
      }
    }
    await sleep(timers, backoffMs(backoff, random, 'conflict-retry', attempt), { signal })
  }
}
