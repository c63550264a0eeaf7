/**
 * What a cache did in the last 30 to 60 seconds. Totals since the start would hide an incident in a long-running process.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import { addSample, type HotKey, type KeyTable, listHotKeys } from './hot-keys.ts'

export interface RecentFigures<Name extends string> {
  readonly spanMs: number
  readonly counts: Readonly<Record<Name, number>>
  /** Of the loads that succeeded. */
  readonly loadTimes: Readonly<LoadTimes>
}

type LoadTimes = Record<'count' | 'totalMs' | 'longestMs', number>

export interface RecentActivity<Name extends string> {
  /** Begins a new window if it is due. Call it before the first update of each second. */
  rotate(): void
  addSample(storedKey: string, reads: number): void
  addLoad(durationMs: number): void
  figures(): RecentFigures<Name>
  hotKeys(): HotKey[]
}

const windowMs = 30_000

export function createRecentActivity<Name extends string>(
  clock: Clock,
  totals: Readonly<Record<Name, number>>,
): RecentActivity<Name> {
  const openWindow = (beganMs: number) => ({
    beganMs,
    before: { ...totals },
    keys: new Map() as KeyTable,
    loads: { count: 0, totalMs: 0, longestMs: 0 },
  })
  let previous = openWindow(clock.monotonicMs())
  let current = openWindow(previous.beganMs)

  function rotate(): void {
    const elapsed = Math.floor((clock.monotonicMs() - current.beganMs) / windowMs)
    if (elapsed < 1) return
    const beganMs = current.beganMs + elapsed * windowMs
    previous = elapsed === 1 ? current : openWindow(beganMs - windowMs)
    current = openWindow(beganMs)
  }

  return {
    rotate,
    addSample: (key, reads) => addSample(current.keys, key, reads),
    addLoad(durationMs) {
      rotate()
      const { loads } = current
      loads.count += 1
      loads.totalMs += durationMs
      loads.longestMs = Math.max(loads.longestMs, durationMs)
    },
    figures() {
      rotate()
      const counts: Record<Name, number> = { ...totals }
      for (const name of Object.keys(counts) as Name[]) counts[name] -= previous.before[name]
      return {
        spanMs: Math.round(clock.monotonicMs() - previous.beganMs),
        counts,
        loadTimes: {
          count: previous.loads.count + current.loads.count,
          totalMs: previous.loads.totalMs + current.loads.totalMs,
          longestMs: Math.max(previous.loads.longestMs, current.loads.longestMs),
        },
      }
    },
    hotKeys() {
      rotate()
      return listHotKeys([previous.keys, current.keys])
    },
  }
}
