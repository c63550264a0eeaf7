/**
 * The worker that `consume` starts for one job or workflow name, as a part of the node: its start, its shutdown and what it
 * announces. `RunningWorker` does the work in between.
 */

import { requireInteger } from '../../../../core/options/arguments.ts'
import { endStatuses } from '../../../../core/ports/jobs/stored-job.ts'
import type { Part, Running } from '../../../../core/ports/node.ts'
import { createLifecycle } from '../../../../core/runtime/lifecycle/lifecycle.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'
import type { JobClient, WorkerOptions } from '../internal-types.ts'
import { getWindDown } from '../waiting/wind-down.ts'
import { newWorkerId } from './lease-format.ts'
import { getLiveLimits } from './live-limits.ts'
import { getPresence, type Presence } from './presence.ts'
import { RunningWorker } from './running-worker.ts'

/** What `consume` returns. */
export interface JobWorker extends Running {
  /**
   * Changes `concurrency`, 0 to 10_000. Jobs that run are not interrupted, so a lower value takes effect as they end. With 0 this
   * worker starts none.
   */
  resize(concurrency: number): void
}

/** How long a stopping worker waits for its last writes. Other workers reclaim any remaining jobs after `ttlMs`. */
const lastWritesMs = 2_000
/** How long a start or stop waits until `workers()` shows it. */
const announceMs = 500

export function createWorker(client: JobClient, options: WorkerOptions): Part & JobWorker {
  const { node, name, kind } = client.options
  const { timers, clock } = node.runtime
  const task = `the worker of ${client.subject}`
  const liveLimits = getLiveLimits(client)
  // Stored as an `AnnouncedWorker`. The getters keep each announcement current.
  const announced = {
    id: '',
    name,
    concurrency: options.concurrency,
    ttlMs: options.ttlMs,
    startedAtMs: 0,
    get definition() {
      const { retainMs, retainFailedMs } = client.options
      const { permits, rate, groups } = liveLimits.current
      const limits =
        (permits ?? rate ?? groups) === undefined ? undefined : { permits, rate, groups }
      return options.versions && { versions: options.versions(), retainMs, retainFailedMs, limits }
    },
    get passedOn() {
      return client.internals.lastSkipped
    },
    get quotaWaits() {
      return running?.quotas?.waits
    },
  }
  let running: RunningWorker | undefined
  let presence: Presence | undefined
  let drained: Promise<void> | undefined
  let unpublish: (() => void) | undefined
  const lifecycle = createLifecycle(task, {
    async drain(drainMs, reason) {
      if (running === undefined) return
      drained ??= running.drain()
      await settledWithin(timers, drainMs, drained)
      running.executor.releaseAll(reason)
      await settledWithin(timers, lastWritesMs, drained)
    },
    async close(reason) {
      running?.close(reason)
      unpublish?.()
      const withdrawn = presence?.delete(announced.id)
      await Promise.all([
        withdrawn && settledWithin(timers, announceMs, withdrawn),
        options.close?.(),
      ])
    },
  })

  return {
    role: kind === 'job' ? 'source' : 'worker',
    ...lifecycle.running,
    ...(kind === 'workflow' && { windDown: () => getWindDown(node).begin() }),
    workInFlight: () => running?.executor.slotsInUse ?? 0,
    quiesce() {
      drained ??= running?.drain() ?? Promise.resolve()
      if (running?.executor.isIdle) void presence?.delete(announced.id)
      return drained
    },
    async start() {
      const [store] = await Promise.all([client.open(), options.open?.()])
      if (lifecycle.stopping.aborted || drained !== undefined || running !== undefined) return
      announced.id = newWorkerId(node.runtime)
      announced.startedAtMs = Math.floor(clock.wallMs())
      const announce = (): void => {
        if (drained === undefined && !lifecycle.stopping.aborted) void presence?.set(announced)
      }
      const context = { task, signal: lifecycle.signal, announced, announce }
      running = new RunningWorker(client, options, store, context)
      const { executor } = running
      const snapshot = () => ({
        kind,
        name,
        inFlight: executor.slotsInUse,
        concurrency: announced.concurrency,
      })
      unpublish = node.observer.snapshot(`job-workers/${name}`, snapshot)
      // Start the counters at 0. Prometheus's `increase()` misses the first increment of a new series, which may be a rare
      // job's only failure.
      node.observer.count(`${kind}sEnded`, { name, status: 'failed' }, 0)
      node.observer.count('jobLeasesExpired', { name }, 0)
      // `retainedMax` may have been lowered.
      for (const status of endStatuses) client.internals.retention.trimSoon?.(status)
      presence = store.admin && getPresence(node, store.admin, store.pollMs)
      if (presence) await settledWithin(timers, announceMs, presence.set(announced))
    },
    resize(concurrency) {
      requireInteger(`concurrency of ${client.subject}`, concurrency, 0, 10_000)
      announced.concurrency = concurrency
      if (lifecycle.stopping.aborted) return
      running?.onJobsAvailable()
      void presence?.set(announced)
    },
  }
}
