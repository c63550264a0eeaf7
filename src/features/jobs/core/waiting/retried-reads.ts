/**
 * The reads of a caller that follows a job, and must outlast an outage of the engine.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { limitRead } from '../../../../core/primitives/calls/limited-reads.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../../core/runtime/lifecycle/retry-loop.ts'
import { abortedWaitError, untilAborted } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import type { JobClient } from '../internal-types.ts'

const backoff = { baseMs: 100, capMs: 2_000, jitter: 'equal' } as const
const isFinal = (error: unknown): boolean => outcomeOf(error) === 'invalid'

/** Repeats the read until it succeeds, the caller aborts or the feature stops. */
export async function readThroughOutage<Result>(
  { options: { node }, subject, internals }: Pick<JobClient, 'options' | 'subject' | 'internals'>,
  signal: AbortSignal | undefined,
  read: () => Promise<Result>,
): Promise<Result> {
  const { closed } = internals
  try {
    return await limitRead(node, signal, read)
  } catch (first) {
    if (isFinal(first) || signal?.aborted) throw first
    const stop = new AbortController()
    const abort = (): void => stop.abort()
    for (const source of [signal, closed]) source?.addEventListener('abort', abort)
    if (signal?.aborted || closed.aborted) abort()
    const outage = trackOutage(node, { task: `following ${subject}`, signal: stop.signal })
    const retry = { outage, signal: stop.signal, backoff, stream: 'job-reads', isFinal }
    try {
      return await retryUntilDone(node.runtime, retry, (failures) =>
        failures === 0 ? Promise.reject(first) : untilAborted(read(), stop.signal),
      )
    } catch (error) {
      if (signal?.aborted) throw abortedWaitError(signal)
      throw closed.aborted ? closed.reason : error
    } finally {
      for (const source of [signal, closed]) source?.removeEventListener('abort', abort)
    }
  }
}
