/**
 * The endpoints that have answered nothing in time since one of their late attempts began. A hedged attempt at one of them would
 * only add to the load.
 */
import type { Attempt } from './retry-protocol.ts'

export interface SlowEndpoints {
  readonly ids: ReadonlySet<string>
  onLate(attempt: Attempt): void
  onAnswered(attempt: Attempt, nowMs: number): void
}

/** Endpoints come and go, so all are forgotten at this number. */
const endpointsMax = 10_000

export function slowEndpoints(): SlowEndpoints {
  const ids = new Set<string>()
  const answeredMs = new Map<string, number>()
  return {
    ids,
    onLate({ endpoint, beganMs }) {
      if (ids.size === endpointsMax) ids.clear()
      if ((answeredMs.get(endpoint) ?? beganMs) <= beganMs) ids.add(endpoint)
    },
    onAnswered({ endpoint, isLate }, nowMs) {
      if (isLate) return
      if (answeredMs.size === endpointsMax) answeredMs.clear()
      answeredMs.set(endpoint, nowMs)
      if (ids.size > 0) ids.delete(endpoint)
    },
  }
}
