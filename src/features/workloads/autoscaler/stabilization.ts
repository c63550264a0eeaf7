/**
 * Stabilization keeps the replica count from flapping: it scales up immediately, and scales down only to the largest need
 * within a window. The rules are those of the Kubernetes Horizontal Pod Autoscaler.
 */

export interface Bounds {
  readonly copiesMin: number
  readonly copiesMax: number
  readonly stabilizationMs: number
}

/** A need within this share of the present number changes nothing. */
const tolerance = 0.1

/** The window restarts after this many consecutive rounds without a measurement. */
export const missedRoundsMax = 3

/** Returns a function that computes the next replica count. An `undefined` need prevents scaling down in that round. */
export function createStabilizer({
  copiesMin,
  copiesMax,
  stabilizationMs,
}: Bounds): (nowMs: number, current: number, needs: readonly (number | undefined)[]) => number {
  /** In descending order, so the first entry is the maximum of the window. */
  let peaks: { readonly atMs: number; readonly copies: number }[] = []
  let missedRounds = 0
  const toCount = (need: number, current: number): number =>
    Math.min(copiesMax, Math.abs(need - current) <= tolerance * current ? current : Math.ceil(need))
  return (nowMs, current, needs) => {
    const measuredNeeds = needs.filter((need): need is number => need !== undefined && need >= 0)
    const isIncomplete = measuredNeeds.length < needs.length
    missedRounds = isIncomplete ? missedRounds + 1 : 0
    const measured = toCount(Math.max(0, ...measuredNeeds), current)
    const recommended = isIncomplete ? Math.max(current, measured) : measured
    peaks = peaks.filter(({ atMs }) => nowMs - atMs < stabilizationMs)
    // The history is unknown to a new leader, and after missed measurements.
    const isUnknown = peaks.length === 0 || missedRounds >= missedRoundsMax
    const copies = isUnknown ? Math.max(current, measured) : measured
    peaks = [...peaks.filter((peak) => peak.copies > copies), { atMs: nowMs, copies }]
    const next =
      recommended >= current
        ? Math.min(recommended, Math.max(2 * current, current + 4))
        : Math.max(Math.min(current, peaks[0]?.copies ?? current), Math.floor(current / 2))
    return Math.min(copiesMax, Math.max(copiesMin, next))
  }
}
