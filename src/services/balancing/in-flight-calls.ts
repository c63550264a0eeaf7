/**
 * Counts the calls in flight for each endpoint, and holds a balancing algorithm's state for it.
 */
import type { Endpoint } from '../endpoint.ts'
import type { CallResult, Choice } from './picker.ts'

export interface Candidate<Own> {
  endpoint: Endpoint
  /** Choices not yet finished: 0 or more. This client's own calls only. */
  active: number
  readonly own: Own
}

/** Maintains an algorithm's state for one endpoint. */
export interface Lessons<Own> {
  fresh(): Own
  finished(own: Own, result: CallResult, tookMs: number): void
  /** The endpoint is on the list, perhaps with another weight or other metadata. */
  listed?(own: Own, endpoint: Endpoint): void
}

export interface InFlightCalls<Own> {
  /**
   * Keeps the state of endpoints that stay.
   * @returns the endpoints with a weight above 0.
   */
  update(endpoints: readonly Endpoint[]): readonly Candidate<Own>[]
  choose(candidate: Candidate<Own>): Choice
  /** The calls in flight on all endpoints, including those no longer listed. */
  total(): number
  /** The calls in flight on one endpoint, or 0 if it is not listed. */
  of(id: string): number
}

export function inFlightCalls<Own>(lessons: Lessons<Own>): InFlightCalls<Own> {
  let known = new Map<string, Candidate<Own>>()
  let total = 0

  return {
    update(endpoints) {
      const next = new Map<string, Candidate<Own>>()
      for (const endpoint of endpoints) {
        const candidate = known.get(endpoint.id) ?? { endpoint, active: 0, own: lessons.fresh() }
        candidate.endpoint = endpoint
        lessons.listed?.(candidate.own, endpoint)
        next.set(endpoint.id, candidate)
      }
      known = next
      return [...next.values()].filter(({ endpoint }) => endpoint.weight > 0)
    },
    choose(candidate) {
      candidate.active++
      total++
      let isFinished = false
      return {
        endpoint: candidate.endpoint,
        finish(result, tookMs) {
          if (isFinished) return
          isFinished = true
          candidate.active--
          total--
          lessons.finished(candidate.own, result, tookMs)
        },
      }
    },
    total: () => total,
    of: (id) => known.get(id)?.active ?? 0,
  }
}
