/**
 * Remembers the scan positions of one table between statements. `locate-function.ts` says what a position is.
 */
import type { Clock } from '../../../runtime/clock.ts'
import type { GetHorizon } from './horizon.ts'

/** The positions of one statement. */
export interface Scan {
  /** The argument `p_scan` of the function that locates the rows of this job name or queue. */
  argumentFor(key: string): object
  /** Call it only after the commit, with what that function returned. */
  remember(key: string, position: unknown): void
}

/** @returns `undefined` while no open transaction makes positions worth their cost. */
export type BeginScan = () => Scan | undefined

/**
 * Positions expire, because they miss rows that appear with an old time: after a crash that lost commits, an import, or a
 * clock that was set back. Computing a new one reads all old row versions, which may take about `share` of the total time.
 */
const lifetime = { minMs: 10_000, maxMs: 60_000, share: 0.01 } as const

/** A key is busy if it has had this many scans, and the last one was within this time. */
const busy = { scans: 32, withinMs: 200 } as const

interface Entry {
  position: unknown
  scans: number
  usedAtMs: number
  readonly expiresAtMs: number
}

export function createScanPositions(getHorizon: GetHorizon, clock: Clock): BeginScan {
  const entries = new Map<string, Entry>()
  return () => {
    const horizon = getHorizon()
    if (horizon === undefined) {
      if (entries.size > 0) entries.clear()
      return undefined
    }
    const startMs = clock.monotonicMs()
    const used: typeof entries = new Map()
    return {
      argumentFor(key) {
        const entry = entries.get(key)
        if (entry === undefined || entry.expiresAtMs <= startMs) return horizon
        used.set(key, entry)
        const isBusy = ++entry.scans >= busy.scans && startMs - entry.usedAtMs < busy.withinMs
        entry.usedAtMs = startMs
        return { ...horizon, position: entry.position, isBusy }
      },
      remember(key, position) {
        const entry = used.get(key)
        if (entry !== undefined) entry.position = position
        else {
          const amortizedMs = (clock.monotonicMs() - startMs) / lifetime.share
          const lifetimeMs = Math.min(lifetime.maxMs, Math.max(lifetime.minMs, amortizedMs))
          const scans = entries.get(key)?.scans ?? 0
          entries.set(key, {
            position,
            scans,
            usedAtMs: startMs,
            expiresAtMs: startMs + lifetimeMs,
          })
        }
      },
    }
  }
}
