/**
 * The watermark: the event time before which no more events are expected. It is the progress of the slowest partition,
 * less `lateMaxMs`, and never goes back.
 *
 * A partition's progress is the time of its newest event. A partition that is read to its end has caught up with all
 * events that were seen before that read. So an idle partition holds nothing back, and no timeout can pass over one
 * that is only slow to be read.
 */

export interface EventTime {
  watermarkMs: number
  /** The progress of each partition. */
  readonly progressMs: number[]
  /** When the last entry was stored, and the event time then. Idle time counts from there, also across a restart. */
  lastEntry?: { readonly storedAtMs: number; readonly eventTimeMs: number }
}

/** A time before every `Date` that JSON can store. */
export const beforeAllMs: number = Number.MIN_SAFE_INTEGER
const clockSkewMaxMs = 60_000

export function progressTo({ progressMs }: EventTime, partition: number, timeMs: number): void {
  if (timeMs > (progressMs[partition] as number)) progressMs[partition] = timeMs
}

/** One event dated in the future would make all others late. So no event moves time beyond the moment it was stored. */
export function progressOf(atMs: number, appendedAtMs: number): number {
  return atMs > appendedAtMs + clockSkewMaxMs ? beforeAllMs : Math.min(atMs, appendedAtMs)
}

export const newestMs = ({ progressMs }: EventTime): number => Math.max(...progressMs)
export const slowestMs = ({ progressMs }: EventTime): number => Math.min(...progressMs)

/** The event time that a process would have reached by `wallMs` if it had run, and been idle, since the last entry. */
export function idleUntil({ lastEntry }: EventTime, wallMs: number): number {
  if (lastEntry === undefined) return beforeAllMs
  return lastEntry.eventTimeMs + Math.max(0, wallMs - lastEntry.storedAtMs)
}

export function advanceWatermark(time: EventTime, lateMaxMs: number): void {
  time.watermarkMs = Math.max(time.watermarkMs, slowestMs(time) - lateMaxMs)
}
