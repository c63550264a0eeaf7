/**
 * One `waitMs` for all steps of an acquisition: the opening of the port, and each of several keys.
 */

import type { HoldfastNode } from '../../../core/ports/node.ts'
import { isTransient } from '../../../core/primitives/lease/lease-attempt.ts'
import type { TryAcquireOptions } from '../../../core/primitives/lease/lease-holder.ts'
import { responseGraceMs } from '../../../core/primitives/lease/wait-queue.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

const reopenMs = 500

/** @returns a function that gives the options for the next step, with the time that is left. */
export function startWait(
  { runtime: { clock } }: HoldfastNode,
  { waitMs, signal }: TryAcquireOptions = {},
): () => TryAcquireOptions {
  const startMs = clock.monotonicMs()
  return () => ({ signal, waitMs: waitMs && Math.max(0, startMs + waitMs - clock.monotonicMs()) })
}

/**
 * Opens the port, and retries while the caller has time left. A caller that tries only once waits for the connection, which can
 * take seconds on a healthy server.
 * @returns the options for the acquisition.
 */
export async function openWithin(
  node: HoldfastNode,
  { subject, open, outage }: { subject: string; open(): Promise<unknown>; outage: Outage },
  options: TryAcquireOptions | undefined,
): Promise<TryAcquireOptions> {
  const remaining = startWait(node, options)
  for (;;) {
    const { signal, waitMs = 0 } = remaining()
    const timeoutMs = options?.waitMs ? Math.round(waitMs) + responseGraceMs : undefined
    try {
      await limitCall(node.runtime, { subject, signal, timeoutMs, outcome: 'not-applied' }, open)
      outage.recovered()
      return remaining()
    } catch (error) {
      const leftMs = remaining().waitMs
      if (!leftMs || !isTransient(error)) throw error
      outage.failed(error)
      // After an abort or a stop, the next round throws.
      const ended = signal ? anySignal([signal, node.signal]) : node.signal
      await sleep(node.runtime.timers, Math.min(leftMs, reopenMs), { signal: ended }).catch(
        () => {},
      )
    }
  }
}
