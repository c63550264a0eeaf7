/**
 * Peak EWMA of response times. The average jumps to a slow response at once and decays with time, so a slow endpoint is
 * avoided immediately and retried later. (Twitter Finagle, `PeakEwma`.)
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import type { CostModel } from './power-of-two.ts'

interface ResponseTime {
  /** 0 before the first response. */
  averageMs: number
  /** When `averageMs` was worked out. Monotonic. */
  atMs: number
}

/** A sample of this age has about a third of its weight. */
const decayMs = 10_000
/** A failure counts as at least this long, and at least twice the average, so that quick failures do not look fast. */
const failureMsMin = 1_000
/** The cost of each call in flight on an endpoint that has not responded yet. It favours a single probe. */
const unknownMs = 1_000

export function responseTime(clock: Pick<Clock, 'monotonicMs'>): CostModel<ResponseTime> {
  const decayedMs = (state: ResponseTime, nowMs: number): number =>
    state.averageMs * Math.exp((state.atMs - nowMs) / decayMs)

  return {
    name: 'least-response-time',
    create: () => ({ averageMs: 0, atMs: 0 }),
    onFinished(state, result, tookMs) {
      if (result === 'cancelled') return
      const nowMs = clock.monotonicMs()
      const sampleMs =
        result === 'failed' ? Math.max(tookMs, failureMsMin, 2 * state.averageMs) : tookMs
      const oldWeight = Math.exp((state.atMs - nowMs) / decayMs)
      const averageMs = state.averageMs * oldWeight + sampleMs * (1 - oldWeight)
      state.averageMs = sampleMs > decayedMs(state, nowMs) ? sampleMs : averageMs
      state.atMs = nowMs
    },
    cost({ active, endpoint, state }) {
      const averageMs = decayedMs(state, clock.monotonicMs())
      const costMs = state.averageMs === 0 ? active * unknownMs : averageMs * (active + 1)
      return costMs / endpoint.weight
    },
  }
}
