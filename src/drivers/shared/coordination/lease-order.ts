/**
 * A FIFO lock queue for engines that number their entries. Each attempt is an entry. The first entries hold the lock, and
 * every other entry watches only what blocks it, so a release wakes one waiter instead of all.
 */
import type { LeaseRequest } from '../../../core/ports/lease-store.ts'

/** The most holders that this entry allows. 0 means a reader, which shares only with other readers. This value is stored. */
export type Share = number

export const shareOf = ({ capacity = 1, shared }: LeaseRequest): Share => (shared ? 0 : capacity)

/** Counts the entries at the head of the queue that hold the lock. If their capacities differ, the smallest one applies. */
export function countHolders(queue: readonly Share[]): number {
  const firstNonReader = queue.findIndex((share) => share > 0)
  if (firstNonReader !== 0) return firstNonReader < 0 ? queue.length : firstNonReader
  let capacity = Number.POSITIVE_INFINITY
  for (const [index, share] of queue.entries()) {
    capacity = Math.min(capacity, share === 0 ? 1 : share)
    if (index >= capacity) return index
  }
  return queue.length
}

/**
 * When a waiter should check again: after `entry` has left or, if any earlier entry may leave first, after `departures` of
 * them have left.
 */
export type WaitCondition = { readonly entry: number } | { readonly departures: number }

/** @param index the position of an entry that does not hold the lock. */
export function getWaitCondition(queue: readonly Share[], index: number): WaitCondition {
  const before = queue.slice(0, index)
  const share = queue[index] ?? 1
  if (share === 0) return { entry: before.findLastIndex((other) => other > 0) }
  if (share === 1) return { entry: index - 1 }
  const others = before.filter((other) => other !== share)
  return { departures: others.length > 0 ? 1 : index - share + 1 }
}
