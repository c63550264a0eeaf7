/**
 * Diagnoses a replica from its reports. It counts as unhealthy at the first symptom, but the supervisor acts only on a
 * confirmed fault. A fault that hits many replicas therefore shows its extent before any is restarted.
 */
import { restartLimits } from '../agent/restart-backoff.ts'
import type { ReplicaReport } from '../workload/records.ts'
import type { Specification } from '../workload/specification.ts'

export interface Diagnosis {
  /** Whether the replica counts towards `sickShareMax`. */
  readonly isUnhealthy: boolean
  readonly fault?: {
    readonly kind: 'crash-loop' | 'deaf' | 'memory' | 'trend'
    readonly reason: string
  }
}

export interface RestartIntensity {
  readonly restartsMax: number
  readonly everyMs: number
}

export interface ReplicaHistory {
  diagnose(nowMs: number, report: ReplicaReport): Diagnosis
  /** Discards restarts that happened during a shared fault, because the replica did not cause them. */
  forgetRestarts(): void
}

const missedChecksMax = 3
/** A health check that takes this share of its time is the first sign of a trend. */
const slowShare = 0.1

export function createReplicaHistory(
  { needs, health }: Specification,
  { restartsMax, everyMs }: RestartIntensity,
): ReplicaHistory {
  /** When the recent restarts were first seen in a report. No more are kept than prove a crash loop. */
  let restartTimes: number[] = []
  /** The trends of the process that is running now. A restart begins new ones. */
  let current:
    | { readonly restarts: number; readonly memory: Trend; readonly latency: Trend }
    | undefined
  let overLimitSinceMs: number | undefined
  const memoryMbMax = needs.memoryMb || Number.POSITIVE_INFINITY
  const timeoutMs = health?.everyMs ?? Number.POSITIVE_INFINITY

  /** The faults are tested in the order of their severity: a crash loop, no answers, too much memory, and a trend. */
  function diagnose(nowMs: number, report: ReplicaReport): Diagnosis {
    const {
      state,
      restarts,
      unanswered: missedChecks = 0,
      uptimeMs = 0,
      memoryMb = 0,
      latencyMs = 0,
    } = report
    if (current?.restarts !== restarts) {
      const added = Math.min(restartsMax + 1, restarts - (current?.restarts ?? restarts))
      restartTimes.push(...Array.from({ length: added }, () => nowMs))
      overLimitSinceMs = undefined
      const memory = createTrend(everyMs, memoryMbMax)
      current = { restarts, memory, latency: createTrend(everyMs, timeoutMs) }
    }
    const hasStarted = state === 'ready' || state === 'unready'
    overLimitSinceMs =
      hasStarted && memoryMb > memoryMbMax ? (overLimitSinceMs ?? nowMs) : undefined
    restartTimes = restartTimes.filter((atMs) => nowMs - atMs < everyMs).slice(-restartsMax - 1)
    if (restartTimes.length > restartsMax) {
      const reason = `more than ${restartsMax} restarts in ${everyMs} ms, the last after ${report.lastExit}`
      return { isUnhealthy: true, fault: { kind: 'crash-loop', reason } }
    }
    if (missedChecks >= missedChecksMax) {
      return {
        isUnhealthy: true,
        fault: { kind: 'deaf', reason: `${missedChecks} health checks had no answer` },
      }
    }
    const isOverLimit = nowMs - (overLimitSinceMs ?? nowMs) >= everyMs
    const overLimit = isOverLimit && {
      fault: {
        kind: 'memory',
        reason: `its memory has been over ${memoryMbMax} MB for ${everyMs} ms: ${Math.round(memoryMb)} MB now`,
      } as const,
    }
    const isFirstStart = state === 'starting' && restarts === 0
    if (state !== 'ready') return { isUnhealthy: !isFirstStart, ...overLimit }
    const fullInMs = current.memory(nowMs, memoryMb)
    const lateInMs = current.latency(nowMs, latencyMs)
    const isUnsteady =
      restartTimes.length > 1 || (restarts > 0 && uptimeMs < restartLimits.steadyMs)
    // A leak affects all replicas, but replacing them helps. If all become slow, the cause is external.
    const isUnhealthy = isUnsteady || lateInMs !== undefined || latencyMs > slowShare * timeoutMs
    if (overLimit) return { isUnhealthy, ...overLimit }
    const reason =
      forecast('memory', memoryMb, needs.memoryMb, 'MB', fullInMs) ??
      forecast('latency', latencyMs, timeoutMs, 'ms', lateInMs)
    return reason === undefined
      ? { isUnhealthy }
      : { isUnhealthy, fault: { kind: 'trend', reason } }
  }

  return {
    diagnose,
    forgetRestarts() {
      restartTimes = []
    },
  }
}

function forecast(what: string, value: number, limit: number, unit: string, inMs?: number) {
  if (inMs === undefined) return undefined
  return `its ${what} only grows: ${Math.round(value)} ${unit} now, and over ${limit} within ${Math.ceil(inMs / 1_000)} s`
}

const periods = 6
/** The detector warns when the limit is at most this many windows away. */
const horizonWindows = 5
/** Less growth than this share of the limit in a period is noise. */
const growthShareMin = 0.005

/** Takes a sample, and returns the milliseconds until the limit is reached if that is soon. */
type Trend = (nowMs: number, value: number) => number | undefined

/**
 * Detects a value that grows steadily towards a limit. It uses the minimum of each period, so neither the sawtooth of a
 * garbage collector nor a single step counts as growth. Periods of four lengths detect fast and slow leaks in constant memory.
 */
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
