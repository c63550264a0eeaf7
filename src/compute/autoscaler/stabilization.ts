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
export const blindRoundsMax = 3

/** Returns a function that computes the next replica count. An `undefined` need prevents scaling down in that round. */
export function stabilizer({
  copiesMin,
  copiesMax,
  stabilizationMs,
}: Bounds): (nowMs: number, present: number, needs: readonly (number | undefined)[]) => number {
  /** In descending order, so the first entry is the maximum of the window. */
  let peaks: { readonly atMs: number; readonly copies: number }[] = []
  let blindRounds = 0
  const wanted = (need: number, present: number): number =>
    Math.min(copiesMax, Math.abs(need - present) <= tolerance * present ? present : Math.ceil(need))
  return (nowMs, present, needs) => {
    const known = needs.filter((one): one is number => one !== undefined && one >= 0)
    const isBlind = known.length < needs.length
    blindRounds = isBlind ? blindRounds + 1 : 0
    const measured = wanted(Math.max(0, ...known), present)
    const recommended = isBlind ? Math.max(present, measured) : measured
    peaks = peaks.filter(({ atMs }) => nowMs - atMs < stabilizationMs)
    // The history is unknown to a new leader, and after missed measurements.
    const isUnknown = peaks.length === 0 || blindRounds >= blindRoundsMax
    const copies = isUnknown ? Math.max(present, measured) : measured
    peaks = [...peaks.filter((peak) => peak.copies > copies), { atMs: nowMs, copies }]
    const next =
      recommended >= present
        ? Math.min(recommended, Math.max(2 * present, present + 4))
        : Math.max(Math.min(present, peaks[0]?.copies ?? present), Math.floor(present / 2))
    return Math.min(copiesMax, Math.max(copiesMin, next))
  }
}
