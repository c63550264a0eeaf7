/**
 * Decides whether a run counts. A passing seed proves nothing if it wrote nothing or if no fault hit a target. Each run
 * therefore counts the injected faults and the commits after them, and reports the reason if it does not count.
 */
import type { FaultKind } from './faults/fault-kind.ts'

export interface Progress {
  /** Records an SQL commit, a sync that flushed data, or a call of `world.committed()`. */
  recordCommit(): void
  /** Records that a client or a final check has finished. */
  recordEnd(): void
  /** Records that a fault hit its target. `kind` is absent for a manual fault. */
  recordFault(kind?: FaultKind): void
  hasFaulted(): boolean
  readonly strikes: ReadonlyMap<FaultKind, number>
  /** Why the run does not count; `undefined` if it does. */
  reasonNotToCount(run: FinishedRun): string | undefined
}

export interface FinishedRun {
  /** The liveness phase finished: all clients and final checks ended. */
  readonly finished: boolean
  readonly events: number
  /** Whether the run had a fault plan. If not, a finished workload is enough. */
  readonly faultsWanted: boolean
}

/** The minimum number of events in a run without clients or final checks. */
const eventsMin = 10_000
/** The minimum number of faults that must hit a target. */
const strikesMin = 3

export function createProgress(): Progress {
  const strikes = new Map<FaultKind, number>()
  let hits = 0
  let commits = 0
  let commitsAfterFault = 0
  let ends = 0
  let endsAfterFault = 0
  return {
    recordCommit() {
      commits++
      if (hits > 0) commitsAfterFault++
    },
    recordEnd() {
      ends++
      if (hits > 0) endsAfterFault++
    },
    recordFault(kind) {
      hits++
      if (kind !== undefined) strikes.set(kind, (strikes.get(kind) ?? 0) + 1)
    },
    hasFaulted: () => hits > 0,
    strikes,
    reasonNotToCount({ finished, events, faultsWanted }) {
      if (!finished) return 'the liveness phase did not finish'
      if (ends === 0 && events < eventsMin) {
        return `no client, no final check, and fewer than ${eventsMin} events`
      }
      if (!faultsWanted) return undefined
      if (hits < strikesMin) return `fewer than ${strikesMin} faults hit something`
      // If a run stores nothing, finished clients and checks count as progress.
      const progressCount = commits > 0 ? commitsAfterFault : endsAfterFault
      return progressCount > 0 ? undefined : 'nothing was committed after a fault'
    },
  }
}
