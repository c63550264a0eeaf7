/**
 * Limits how long a call waits for the registry to open. That loads code and connects, which a short timeout must not turn into a
 * failed first call, so its first second is not counted.
 */
import { type CallLimit, limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

const uncountedMs = 1_000

/** @returns what `open` gave, and what is left of `timeoutMs`. */
export async function openWithin<Opened>(
  runtime: Pick<Runtime, 'clock' | 'timers' | 'tasks'>,
  {
    subject,
    signal,
    timeoutMs,
  }: Pick<CallLimit<Opened>, 'subject' | 'signal'> & { readonly timeoutMs: number },
  open: () => Promise<Opened>,
): Promise<{ readonly opened: Opened; readonly leftMs: number }> {
  const limitMs = Math.ceil(timeoutMs) + uncountedMs
  const endMs = runtime.clock.monotonicMs() + limitMs
  const limit = { subject: `opening the registry for ${subject}`, signal, timeoutMs: limitMs }
  const opened = await limitCall(runtime, { ...limit, outcome: 'not-applied' }, open)
  return {
    opened,
    leftMs: Math.max(1, Math.min(timeoutMs, Math.floor(endMs - runtime.clock.monotonicMs()))),
  }
}
