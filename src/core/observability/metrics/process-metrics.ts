/**
 * Metrics of the Node process: event-loop delay, garbage collection, processor time and memory. Sampling begins with the first
 * scrape and ends ten minutes after the last, so a registry that nobody reads holds no timer.
 */
import { PerformanceObserver } from 'node:perf_hooks'
import process from 'node:process'
import type { Instruments, MetricsContext } from './instruments.ts'
import { noLabels, register } from './registry.ts'

const sampleEveryMs = 100
const unreadMaxMs = 600_000

export function processMetrics(context: MetricsContext, { measure }: Instruments): void {
  const { registry, clock, timers } = context
  let collections: PerformanceObserver | undefined
  let scrapedMs = 0

  function sampleLater(): void {
    const dueMs = clock.monotonicMs() + sampleEveryMs
    timers.schedule(sampleEveryMs, () => sample(dueMs), { background: true })
  }

  function sample(dueMs: number): void {
    const nowMs = clock.monotonicMs()
    // A stall also counts for the samples that it prevented; else ten seconds would be one outlier.
    const delayMs = Math.min(unreadMaxMs, Math.max(0, nowMs - dueMs))
    for (let lateMs = delayMs; lateMs >= 0; lateMs -= sampleEveryMs) {
      measure('eventLoopDelayMs', lateMs)
    }
    if (nowMs - scrapedMs < unreadMaxMs) sampleLater()
    else {
      collections?.disconnect()
      collections = undefined
    }
  }

  function keepSampling(): void {
    scrapedMs = clock.monotonicMs()
    if (collections !== undefined) return
    collections = new PerformanceObserver((list) => {
      for (const { duration } of list.getEntries()) measure('gcPauseMs', duration)
    })
    collections.observe({ entryTypes: ['gc'] })
    sampleLater()
  }

  register(registry, {
    name: 'process_cpu_seconds',
    type: 'counter',
    help: 'Processor time of all threads, user and system.',
    async collect() {
      keepSampling()
      const { user, system } = process.cpuUsage()
      return [{ labels: noLabels, value: (user + system) / 1e6 }]
    },
  })
  register(registry, {
    name: 'process_resident_bytes',
    type: 'gauge',
    help: 'Resident memory.',
    collect: async () => [{ labels: noLabels, value: process.memoryUsage.rss() }],
  })
}
