/**
 * Tells a deadlock from a phantom. It is pure.
 *
 * Records are read one after another, and outlive a wait whose process is paused or cut off. So one sighting proves only that
 * each wait had begun. A second sighting notes the versions. A record that is two versions further was composed after that,
 * so its waits were still pending. If that holds for all records, all the waits were pending at one instant.
 */

import type { SeenWait } from './read-graph.ts'

export interface Suspicion {
  /** The waits and holds of the deadlock. */
  readonly signature: string
  readonly sinceMs: number
  /** The version of each record at the second sighting. */
  readonly versions?: ReadonlyMap<string, number>
  readonly isConfirmed?: boolean
}

export function addSighting(
  before: Suspicion | undefined,
  deadlock: readonly SeenWait[],
  nowMs: number,
): Suspicion {
  const ids = new Set(deadlock.map(({ id }) => id))
  const versions = new Map<string, number>()
  let delayMs = 0
  for (const { blockers, queueMs = 0 } of deadlock) {
    for (const { hold, version, isReader, waits } of blockers) {
      if (!waits.some((id) => ids.has(id))) continue
      versions.set(hold, version)
      // A reader blocks a reader only through a queued writer, which may have crashed.
      if (isReader) delayMs = Math.max(delayMs, queueMs)
    }
  }
  const signature = JSON.stringify([...ids, ...versions.keys()].sort())
  if (before?.signature !== signature) return { signature, sinceMs: nowMs }
  if (nowMs - before.sinceMs < delayMs) return before
  if (before.versions === undefined) return { ...before, versions }
  const isConfirmed = [...before.versions].every(
    ([hold, version]) => (versions.get(hold) ?? 0) >= version + 2,
  )
  return { ...before, isConfirmed }
}
