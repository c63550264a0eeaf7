/**
 * A FIFO lock queue for engines that number their entries. Each attempt is an entry. The first entries hold the lock, and
 * every other entry watches only what blocks it, so a release wakes one waiter instead of all.
 */
import type { LeaseRequest } from '../../../ports/lease-store.ts'

/** The most holders that this entry allows. 0 means a reader, which shares only with other readers. This value is stored. */
export type Share = number

export const shareOf = ({ capacity = 1, shared }: LeaseRequest): Share => (shared ? 0 : capacity)

/** Counts the entries at the head of the queue that hold the lock. If their capacities differ, the smallest one applies. */
export function holdersOf(line: readonly Share[]): number {
  const firstOther = line.findIndex((share) => share > 0)
  if (firstOther !== 0) return firstOther < 0 ? line.length : firstOther
  let room = Number.POSITIVE_INFINITY
  for (const [index, share] of line.entries()) {
    room = Math.min(room, share === 0 ? 1 : share)
    if (index >= room) return index
  }
  return line.length
}

/**
 * When a waiter should check again: after `entry` has left or, if any earlier entry may leave first, after `departures` of
 * them have left.
 */
export type WaitsFor = { readonly entry: number } | { readonly departures: number }

/** @param index the position of an entry that does not hold the lock. */
export function waitsFor(line: readonly Share[], me: number): WaitsFor {
  const before = line.slice(0, me)
  const share = line[me] ?? 1
  if (share === 0) return { entry: before.findLastIndex((one) => one > 0) }
  if (share === 1) return { entry: me - 1 }
  const others = before.filter((one) => one !== share)
  return { departures: others.length > 0 ? 1 : me - share + 1 }
}
