/**
 * Deadline propagation by signal: the signal that a handler is given knows how much time is left, so a call that it makes
 * with this signal ends no later, and its server is told so.
 *
 * Not kept: the time left through `AbortSignal.any`. Such a signal still ends the call when the time is over.
 */
import { processWide } from '../../../core/runtime/modules/process-wide.ts'

const deadlines = processWide(
  'signal-deadline.deadlines',
  () => new WeakMap<AbortSignal, () => number>(),
)

export function carryDeadline(signal: AbortSignal, remainingMs: () => number): void {
  deadlines.set(signal, remainingMs)
}

/** `undefined` if the signal knows of no deadline. */
export function remainingMsOf(signal: AbortSignal): number | undefined {
  return deadlines.get(signal)?.()
}
