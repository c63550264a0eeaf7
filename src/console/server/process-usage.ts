/**
 * Resource usage of this process: CPU, memory, and how busy its event loop is. It is measured from one reading to
 * the next, and no timer runs for it while nobody reads.
 */
import {
  type EventLoopUtilization,
  type IntervalHistogram,
  monitorEventLoopDelay,
  performance,
} from 'node:perf_hooks'
import process from 'node:process'

export interface ProcessUsage {
  /** Of one core; threads can make it more than 100. */
  readonly cpuPercent: number
  /** Resident. */
  readonly memoryBytes: number
  /** The share of time in which the event loop did not wait. At 100 every caller waits. */
  readonly loopBusyPercent: number
  /** The most that a timer was late, of ten a second. */
  readonly loopDelayMs: number
}

export const pid: number = process.pid

/** Shorter than this says little: readings in between get the last answer. */
const windowMs = 1_000
const sampleMs = 100
const idleMs = 30_000

/** @returns reads the usage since the last reading. */
export function processUsage(): () => ProcessUsage {
  // Nothing is measured before the first reading, which counts from the start of the process.
  let atMs = 0
  let cpu: NodeJS.CpuUsage | undefined
  let loop: EventLoopUtilization | undefined
  const delayMs = loopDelay()
  let last: Omit<ProcessUsage, 'memoryBytes'> | undefined
  return () => {
    const passedMs = performance.now() - atMs
    if (last === undefined || passedMs >= windowMs) {
      const { user, system } = process.cpuUsage(cpu)
      const { utilization } = performance.eventLoopUtilization(loop)
      last = {
        cpuPercent: (user + system) / 10 / Math.max(1, passedMs),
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

function loopDelay(): () => number {
  let delays: IntervalHistogram | undefined
  let idle: NodeJS.Timeout | undefined
  function rest(): void {
    delays?.disable()
    delays = undefined
  }
  return () => {
    delays ??= monitorEventLoopDelay({ resolution: sampleMs })
    const longestMs = delays.max / 1e6
    delays.reset()
    delays.enable()
    clearTimeout(idle)
    idle = setTimeout(rest, idleMs).unref()
    return Math.max(0, Math.round(longestMs - sampleMs))
  }
}
