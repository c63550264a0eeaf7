/**
 * Splits snapshots into fresh and stale ones, and deduplicates the sections that all processes share.
 */
import { isFailure, type ProcessView, type Snapshots } from './view.ts'

/** A process counts as unresponsive after this time, which tolerates a brief stall. */
const silentMs = 3_000
/** Every process that uses a queue publishes the same statistics for it. */
const sharedPrefix = 'queues/'

export function partitionSnapshots(
  published: Snapshots,
  processes: readonly ProcessView[],
  nowMs: number,
): { readonly fresh: Snapshots; readonly silent: Snapshots } {
  const fresh: Record<string, Snapshots[string]> = {}
  const silent: Record<string, Snapshots[string]> = {}
  const seen = new Set<string>()
  const latestFirst = [...processes].sort((a, b) => (b.answeredAtMs ?? 0) - (a.answeredAtMs ?? 0))
  for (const { instance, pid, answeredAtMs = 0 } of latestFirst) {
    const sections = published[instance]
    if (sections === undefined) continue
    if (pid === null || nowMs - answeredAtMs > silentMs) {
      silent[instance] = sections
      continue
    }
    const unique = Object.entries(sections).filter(
      ([name, part]) => !seen.has(name) || isFailure(part),
    )
    for (const [name, part] of unique)
      if (name.startsWith(sharedPrefix) && !isFailure(part)) seen.add(name)
    fresh[instance] = Object.fromEntries(unique)
  }
  // The supervisor of `holdfast up` offers commands, and is not among the processes.
  const { supervisor } = published
  if (supervisor && !('supervisor' in silent)) fresh.supervisor ??= supervisor
  return { fresh, silent }
}
