/**
 * The intervals in which a container was certainly not empty: from the return of a put to the call of the take of the same
 * value, with both ends excluded. A take that returned nothing must include an instant outside these intervals.
 */
import type { Lifetime } from './value-intervals.ts'

export interface Occupancy {
  /** The first instant, not before this one, at which the container may have been empty. */
  freeFrom(time: number): number
}

export function computeOccupancy(stays: readonly Lifetime[]): Occupancy {
  const inOrder = stays
    .filter(({ putUntil, takeFrom }) => putUntil < takeFrom)
    .sort((a, b) => (a.putUntil < b.putUntil ? -1 : 1))
  const starts: number[] = []
  const ends: number[] = []
  for (const { putUntil, takeFrom } of inOrder) {
    const last = ends.length - 1
    // Two intervals that only touch leave the instant between them free.
    if (last >= 0 && putUntil < (ends[last] ?? 0)) ends[last] = Math.max(ends[last] ?? 0, takeFrom)
    else {
      starts.push(putUntil)
      ends.push(takeFrom)
    }
  }
  return {
    freeFrom(time) {
      let low = 0
      let high = starts.length
      while (low < high) {
        const middle = (low + high) >> 1
        if ((starts[middle] ?? 0) < time) low = middle + 1
        else high = middle
      }
      const end = ends[low - 1]
      return end !== undefined && end > time ? end : time
    },
  }
}
