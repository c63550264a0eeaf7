/**
 * The watermark: the event time before which no more events are expected. It is the progress of the slowest partition,
 * less `lateMaxMs`, and never goes back.
 *
 * A partition's progress is the time of its newest event. An idle partition holds nothing back. It is idle only while it is
 * read to its end, so no timeout can pass over one that is slow to be read.
 */

export interface EventTime {
  watermarkMs: number
  /** The progress of each partition. */
  readonly progressMs: number[]
  /** When the last event was stored, and the event time then. Idle time counts from there, also across a restart. */
  lastEntry?: { readonly storedAtMs: number; readonly eventTimeMs: number }
}

/** A time before every `Date` that JSON can store. */
export const beforeAllMs: number = Number.MIN_SAFE_INTEGER
const clockSkewMaxMs = 60_000

/** One event dated in the future would make all others late. So no event moves time beyond the moment it was stored. */
export function progressOf(atMs: number, appendedAtMs: number): number {
  return atMs > appendedAtMs + clockSkewMaxMs ? beforeAllMs : Math.min(atMs, appendedAtMs)
}

/** The time of the newest event, or the time to which the clock has advanced. */
export function newestMs({ progressMs, watermarkMs }: EventTime, lateMaxMs: number): number {
  return Math.max(watermarkMs + lateMaxMs, ...progressMs)
}

/** @param seenMs the newest event time before the idle partitions were read. They have caught up with it. */
export function slowestMs(
  { progressMs }: EventTime,
  idle: ReadonlySet<number>,
  seenMs: number,
): number {
  return Math.min(...progressMs.map((ms, partition) => (idle.has(partition) ? seenMs : ms)))
}

/** The event time that a process would have reached by `wallMs` if it had run, and been idle, since the last entry. */
export function idleUntil({ lastEntry }: EventTime, wallMs: number): number {
  if (lastEntry === undefined) return beforeAllMs
  return lastEntry.eventTimeMs + Math.max(0, wallMs - lastEntry.storedAtMs)
}

export function advanceWatermark(time: EventTime, reachedMs: number, lateMaxMs: number): void {
  time.watermarkMs = Math.max(time.watermarkMs, reachedMs - lateMaxMs)
}
