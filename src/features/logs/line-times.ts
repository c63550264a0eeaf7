/**
 * The time by which a line is sorted, filtered and expired. A date in a line can be data, so it counts only if it agrees
 * with what is known about when the line was written.
 */
import type { Intent } from './checkpoints.ts'
import type { ParsedLine } from './line-parser.ts'

/** How far the clocks of collectors and readers may differ. */
export const clockSkewMaxMs = 300_000
/** How long a logger may buffer a line. */
const bufferedMaxMs = 60_000

/** @returns `undefined` for a line that has no time, or none that counts. */
export function credibleTimes(
  lines: readonly ParsedLine[],
  { evidence }: Pick<Intent, 'evidence'>,
): (number | undefined)[] {
  if (evidence === undefined) return lines.map(({ atMs }) => atMs)
  const { newSinceMs = 0, expiredMs, writtenMs } = evidence
  const times = lines.flatMap(({ atMs }) => atMs ?? [])
  const isRare = 2 * times.length <= lines.length
  const isLast = writtenMs !== undefined
  const endsExpired = isLast && (times.at(-1) ?? 0) < expiredMs
  return lines.map(({ atMs, isTimeGuessed }) => {
    if (atMs === undefined) return undefined
    const isExpired = atMs < expiredMs
    const isDoubted = isTimeGuessed
      ? isRare || atMs < newSinceMs - bufferedMaxMs || (isExpired && endsExpired)
      : isExpired && isLast && (isRare || newSinceMs > 0)
    return isDoubted ? undefined : atMs
  })
}

/** The times of `credibleTimes`, but not after the read and not before that of the line above. Gaps get a neighbour's time. */
export function orderTimes(
  times: readonly (number | undefined)[],
  lastMs: number,
  { atMs, evidence }: Pick<Intent, 'atMs' | 'evidence'>,
): number[] {
  // A clock that was far ahead once must not keep all later lines in the future.
  let orderMs = lastMs > atMs + clockSkewMaxMs ? 0 : lastMs
  const firstMs = times.find((time) => time !== undefined)
  const lastTimed = times.findLastIndex((time) => time !== undefined)
  const { newSinceMs = 0, writtenMs = 0 } = evidence ?? {}
  return times.map((time, index) => {
    const earliestMs = index > lastTimed ? Math.max(newSinceMs, writtenMs) : newSinceMs
    orderMs = Math.max(orderMs, Math.min(atMs, time ?? Math.max(firstMs ?? atMs, earliestMs)))
    return orderMs
  })
}
