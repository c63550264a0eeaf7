/**
 * Recovery from a clock that was ahead. Such a clock moves `throughMs` into the future, and nothing would be due until then.
 *
 * `throughMs` cannot simply go back: a process cannot tell whether another clock was ahead or its own is behind, and in the second
 * case due times would run twice. So a record keeps its latest gaps, the stretches of due times that were skipped. A process whose
 * clock is inside a gap runs the times of that gap, which have never run.
 */
import type { DueTimes } from './due-times.ts'

/** No due time between the two, both excluded, has been begun. */
export interface Gap {
  readonly afterMs: number
  readonly untilMs: number
  /** Its times are being run, and `afterMs` moves on with them. */
  readonly isInUse?: true
}

export interface Position {
  /** Every due time up to here has been begun, or passed over. */
  readonly throughMs: number
  /** Oldest first. */
  readonly gaps?: readonly Gap[] | undefined
}

/** Clocks that differ by less are not treated as wrong. */
export const toleranceMs = 60_000
const gapsMax = 4

const isAhead = ({ throughMs }: Position, nowMs: number): boolean => throughMs > nowMs + toleranceMs

/** The gap whose times a clock at `nowMs` should run. An unused gap counts only if the position is ahead of that clock. */
function gapAt(position: Position, nowMs: number): Gap | undefined {
  return position.gaps?.findLast(
    ({ afterMs, untilMs, isInUse }) =>
      nowMs < untilMs && nowMs > afterMs - toleranceMs && (isInUse || isAhead(position, nowMs)),
  )
}

/** The instant after which due times count at `nowMs`. */
export const cursorOf = (position: Position, nowMs: number): number =>
  gapAt(position, nowMs)?.afterMs ?? position.throughMs

/** Whether future due times count as already begun and no gap covers the present, so that nothing would run. */
export const isBlockedByClockSkew = (position: Position, times: DueTimes, nowMs: number): boolean =>
  isAhead(position, nowMs) &&
  gapAt(position, nowMs) === undefined &&
  (times.next(nowMs) ?? Number.POSITIVE_INFINITY) <= position.throughMs

/** The position after `toMs` has been begun or passed over. @param times without them, no gap is recorded. */
export function advancePosition(
  position: Position,
  toMs: number,
  nowMs: number,
  times?: DueTimes,
): Position {
  const { throughMs, gaps } = position
  const gap = gapAt(position, nowMs)
  if (gap !== undefined && toMs < gap.untilMs) return advanceGap(position, gap, toMs)
  const hasSkipped = toMs - throughMs > toleranceMs && (times?.next(throughMs) ?? toMs) < toMs
  return {
    throughMs: Math.max(throughMs, toMs),
    gaps: hasSkipped ? withGap(gaps, { afterMs: throughMs, untilMs: toMs }) : gaps,
  }
}

/**
 * Puts the gap around `nowMs` to use, if the position is ahead of the clock.
 * @param begunMs the due times of the latest runs, from which a gap that was not recorded may follow. Empty: nothing has run.
 * @returns `undefined` if nothing changes.
 */
export function recoverPosition(
  position: Position,
  times: DueTimes,
  nowMs: number,
  begunMs: readonly number[],
): Position | undefined {
  const gap = gapAt(position, nowMs)
  if (gap !== undefined) return gap.isInUse ? undefined : advanceGap(position, gap, gap.afterMs)
  if (!isBlockedByClockSkew(position, times, nowMs)) return undefined
  // A run inside a gap says nothing about the times after that gap.
  const isInGap = (ms: number) =>
    position.gaps?.some((other) => other.isInUse && ms < other.untilMs)
  if (begunMs.some(isInGap)) return undefined
  // All known runs are in the future, so nothing shows that the times around now have not run.
  if (begunMs.length > 0 && begunMs.every((ms) => ms > nowMs)) return undefined
  const untilMs = Math.min(position.throughMs + 1, ...begunMs.filter((ms) => ms > nowMs))
  return rewindPosition(position, nowMs, untilMs)
}

/** Lets the times from `nowMs` to `untilMs` run, whether or not they have been begun. */
export const rewindPosition = (position: Position, nowMs: number, untilMs: number): Position => ({
  throughMs: position.throughMs,
  gaps: withGap(position.gaps, { afterMs: nowMs, untilMs, isInUse: true }),
})

function advanceGap({ throughMs, gaps }: Position, gap: Gap, toMs: number): Position {
  const next: Gap = { afterMs: Math.max(gap.afterMs, toMs), untilMs: gap.untilMs, isInUse: true }
  return { throughMs, gaps: gaps?.map((other) => (other === gap ? next : other)) }
}

function withGap(gaps: readonly Gap[] = [], gap: Gap): readonly Gap[] {
  const dropped =
    gaps.length < gapsMax ? undefined : (gaps.find((other) => !other.isInUse) ?? gaps[0])
  return [...gaps.filter((other) => other !== dropped), gap]
}
