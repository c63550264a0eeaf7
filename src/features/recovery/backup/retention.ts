/**
 * Retention policy: which generations no restore needs any more.
 */
import type { Generation } from './archive.ts'

/**
 * A generation expires only when a later one reaches back to `horizonMs` and has passed a drill and is not damaged, so
 * nothing is deleted while backups or drills fail.
 * @param generations oldest first.
 */
export function findExpired(
  generations: readonly Generation[],
  horizonMs: number,
): readonly Generation[] {
  const oldestNeeded = generations.findLastIndex(
    ({ sinceMs = Infinity, verifiedMs, isDamaged }) =>
      sinceMs <= horizonMs && verifiedMs !== undefined && !isDamaged,
  )
  return generations.slice(0, Math.max(0, oldestNeeded))
}
