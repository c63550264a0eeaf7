/**
 * Slow start: the share of a new endpoint grows from a tenth to all of it, while its caches fill.
 *
 * Each pick earns it a part of a call, and it gets a call only when it has earned one. A lower weight would not do: round
 * robin ignores weights, and balancers that count calls in flight prefer the new endpoint because it is idle.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import type { Endpoint } from '../endpoint.ts'

export interface SlowStart {
  readonly warming: ReadonlyMap<string, unknown>
  begin(endpoint: Endpoint): void
  end(id: string): void
  /** Counts one pick. @param weightSum of all usable endpoints. @returns those that must not get it. */
  heldBack(weightSum: number): string[]
  onChosen(id: string): void
}

const shareMin = 0.1
/** Unused credit accumulates up to this, because random balancers pick at uneven intervals. */
const creditMax = 4

/**
 * Each pick scans the endpoints that are warming up.
 * @param durationMs 0 disables slow start.
 */
export function slowStart(clock: Clock, durationMs: number): SlowStart {
  const warming = new Map<string, { sinceMs: number; weight: number; credit: number }>()
  return {
    warming,
    begin({ id, weight }) {
      if (durationMs > 0) warming.set(id, { sinceMs: clock.monotonicMs(), weight, credit: 0 })
    },
    end: (id) => void warming.delete(id),
    heldBack(weightSum) {
      const nowMs = clock.monotonicMs()
      const shareOf = (sinceMs: number) => Math.max(shareMin, (nowMs - sinceMs) / durationMs)
      let effectiveSum = weightSum
      for (const [id, { sinceMs, weight }] of warming) {
        if (shareOf(sinceMs) >= 1) warming.delete(id)
        else effectiveSum -= weight * (1 - shareOf(sinceMs))
      }
      const held: string[] = []
      for (const [id, state] of warming) {
        const earned = (state.weight * shareOf(state.sinceMs)) / Math.max(effectiveSum, shareMin)
        state.credit = Math.min(creditMax, state.credit + earned)
        if (state.credit <= 0) held.push(id)
      }
      return held
    },
    onChosen(id) {
      const state = warming.get(id)
      if (state !== undefined) state.credit = Math.max(-1, state.credit - 1)
    },
  }
}
