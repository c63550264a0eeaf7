/**
 * Measures the CPU, memory and event-loop utilization of this process between readings. It runs no timer while it is unused.
 */
import {
  type ELDHistogram,
  type EventLoopUtilization,
  monitorEventLoopDelay,
  performance,
} from 'node:perf_hooks'
import process from 'node:process'

export interface ProcessUsage {
  /** A percentage of one core, so threads can take it above 100. */
  readonly cpuPercent: number
  /** The resident set size. */
  readonly memoryBytes: number
  /** The event-loop utilization. At 100, every request has to wait. */
  readonly loopBusyPercent: number
  /** The maximum event-loop delay, sampled ten times a second. */
  readonly loopDelayMs: number
}

export const pid: number = process.pid

/** A shorter window is too noisy, so more frequent readings return the previous result. */
const windowMs = 1_000
const sampleMs = 100
const idleMs = 30_000

/** @returns a function that reports the usage since its previous call. */
export function createUsageReader(): () => ProcessUsage {
  // Nothing is measured before the first reading, which counts from the start of the process.
  let atMs = 0
  let cpu: NodeJS.CpuUsage | undefined
  let loop: EventLoopUtilization | undefined
  const delayMs = createDelayReader()
  let last: Omit<ProcessUsage, 'memoryBytes'> | undefined
  return () => {
    const elapsedMs = performance.now() - atMs
    if (last === undefined || elapsedMs >= windowMs) {
      const { user, system } = process.cpuUsage(cpu)
      const { utilization } = performance.eventLoopUtilization(loop)
      last = {
        cpuPercent: (user + system) / 10 / Math.max(1, elapsedMs),
        loopBusyPercent: utilization * 100,
        loopDelayMs: delayMs(),
      }
      atMs = performance.now()
      cpu = process.cpuUsage()
      loop = performance.eventLoopUtilization()
    }
    return { ...last, memoryBytes: process.memoryUsage.rss() }
  }
}

function createDelayReader(): () => number {
  let delays: ELDHistogram | undefined
  let idleTimer: NodeJS.Timeout | undefined
  function stopMonitor(): void {
    delays?.disable()
    delays = undefined
  }
  return () => {
    delays ??= monitorEventLoopDelay({ resolution: sampleMs })
    const longestMs = delays.max / 1e6
    delays.reset()
    delays.enable()
    clearTimeout(idleTimer)
    idleTimer = setTimeout(stopMonitor, idleMs).unref()
    return Math.max(0, Math.round(longestMs - sampleMs))
  }
}
