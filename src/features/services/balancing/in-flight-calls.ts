/**
 * Counts the calls in flight for each endpoint, and holds a balancing algorithm's state for it.
 */
import type { Endpoint } from '../endpoint.ts'
import type { CallResult, Choice } from './picker.ts'

export interface Candidate<State> {
  endpoint: Endpoint
  /** Choices not yet finished: 0 or more. This client's own calls only. */
  active: number
  readonly state: State
}

/** Maintains an algorithm's state for one endpoint. */
export interface StateTracker<State> {
  create(): State
  onFinished(state: State, result: CallResult, tookMs: number, cause?: string): void
  /** The endpoint is on the list, perhaps with another weight or other metadata. */
  onListed?(state: State, endpoint: Endpoint): void
}

export interface InFlightCalls<State> {
  /**
   * Keeps the state of endpoints that stay.
   * @returns the endpoints with a weight above 0.
   */
  update(endpoints: readonly Endpoint[]): readonly Candidate<State>[]
  choose(candidate: Candidate<State>): Choice
  /** The calls in flight on all endpoints, including those no longer listed. */
  total(): number
  /** The calls in flight on one endpoint, or 0 if it is not listed. */
  of(id: string): number
}

export function inFlightCalls<State>(tracker: StateTracker<State>): InFlightCalls<State> {
  let candidates = new Map<string, Candidate<State>>()
  let total = 0

  return {
    update(endpoints) {
      const next = new Map<string, Candidate<State>>()
      for (const endpoint of endpoints) {
        const candidate = candidates.get(endpoint.id) ?? {
          endpoint,
          active: 0,
          state: tracker.create(),
        }
        candidate.endpoint = endpoint
        tracker.onListed?.(candidate.state, endpoint)
        next.set(endpoint.id, candidate)
      }
      candidates = next
      return [...next.values()].filter(({ endpoint }) => endpoint.weight > 0)
    },
    choose(candidate) {
      candidate.active++
      total++
      let isFinished = false
      return {
        endpoint: candidate.endpoint,
        finish(result, tookMs, _isError, cause) {
          if (isFinished) return
          isFinished = true
          candidate.active--
          total--
          tracker.onFinished(candidate.state, result, tookMs, cause)
        },
      }
    },
    total: () => total,
    of: (id) => candidates.get(id)?.active ?? 0,
  }
}
