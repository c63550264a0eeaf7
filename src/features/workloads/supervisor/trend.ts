/**
 * Detects a value that grows steadily towards a limit. It uses the minimum of each period, so neither the sawtooth of a
 * garbage collector nor a single step counts as growth. Periods of four lengths detect fast and slow leaks in constant memory.
 */

const periods = 6
/** The detector warns when the limit is at most this many windows away. */
const horizonWindows = 5
/** Less growth than this share of the limit in a period is noise. */
const growthShareMin = 0.005

/** Takes a sample, and returns the milliseconds until the limit is reached if that is soon. */
export type Trend = (nowMs: number, value: number) => number | undefined

export function createTrend(windowMs: number, limit: number): Trend {
  const scales = [1, 10, 100, 1_000].map((times) => trendOver((times * windowMs) / periods, limit))
  return (nowMs, value) => {
    const leftMs = Math.min(
      ...scales.map((scale) => scale(nowMs, value) ?? Number.POSITIVE_INFINITY),
    )
    return leftMs <= horizonWindows * windowMs ? leftMs : undefined
  }
}

function trendOver(periodMs: number, limit: number): Trend {
  const minima: { readonly sinceMs: number; value: number }[] = []
  return (nowMs, value) => {
    const open = minima.at(-1)
    if (open && nowMs - open.sinceMs < periodMs) open.value = Math.min(open.value, value)
    else minima.push({ sinceMs: nowMs, value })
    // The last period is not over, and does not count.
    if (minima.length > periods + 1) minima.shift()
    if (minima.length <= periods) return undefined
    const slopes = minima.slice(1, periods).map((later, index) => {
      const earlier = minima[index] ?? later
      return (later.value - earlier.value) / (later.sinceMs - earlier.sinceMs)
    })
    const perMs = Math.min(...slopes)
    if (perMs * periodMs < growthShareMin * limit) return undefined
    // Growth that flattens indicates a filling cache rather than a leak.
    const mean = slopes.reduce((sum, slope) => sum + slope) / slopes.length
    if ((slopes.at(-1) ?? 0) < mean / 2) return undefined
    return Math.max(0, limit - value) / perMs
  }
}
