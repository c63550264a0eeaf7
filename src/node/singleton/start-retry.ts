/**
 * A framework may evaluate a module during an outage. The replaced workers have then stopped, and nobody calls `start()` again.
 */

import { outcomeOf } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../core/runtime/lifecycle/retry-loop.ts'

const backoff = { baseMs: 200, capMs: 5_000, jitter: 'equal' } as const

/** Rejects with an error that is `invalid`, or when the signal aborts. */
export function retryStart(
  context: Pick<HoldfastNode, 'runtime' | 'observer'>,
  part: string,
  signal: AbortSignal,
  start: (failures: number) => Promise<void>,
): Promise<void> {
  const outage = trackOutage(context, { task: `the start of ${part}`, signal })
  const isFinal = (error: unknown): boolean => outcomeOf(error) === 'invalid'
  const retry = { outage, signal, backoff, isFinal, stream: 'part-start', background: true }
  return retryUntilDone(context.runtime, retry, start)
}
