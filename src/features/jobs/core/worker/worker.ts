/**
 * The worker that `consume` starts for one job or workflow name. It connects these parts:
 * - The `FetchPlanner` decides when to fetch jobs, and how many.
 * - The `JobExecutor` runs the leased jobs. Its `Heartbeats` renew their leases, and its `ResultWriter` collects their results.
 * - The node's dispatcher sends the results and the next fetch to the store in one round trip, called an exchange.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import { requireInteger } from '../../../../core/options/arguments.ts'
import type { Take } from '../../../../core/ports/jobs/job-exchange.ts'
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { endStatuses } from '../../../../core/ports/jobs/stored-job.ts'
import type { Part, Running } from '../../../../core/ports/node.ts'
import { isRefusedValue } from '../../../../core/primitives/calls/batcher.ts'
import { backoffMs } from '../../../../core/runtime/backoff.ts'
import { createLifecycle } from '../../../../core/runtime/lifecycle/lifecycle.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'
import type { JobClient, WorkerOptions } from '../internal-types.ts'
import { QuotaAdmission } from '../quotas/admission.ts'
import { getStoreClient } from '../store/store-client.ts'
import { getWindDown } from '../waiting/wind-down.ts'
import { registerWorker } from './dispatcher.ts'
import { JobExecutor } from './executor.ts'
import { FetchPlanner, type FetchRequest, retryMaxMs } from './fetch-planner.ts'
import { countsNoAttempt, hasLostLease, newWorkerId } from './lease-format.ts'
import { getLiveLimits } from './live-limits.ts'
import { recoverLostTake } from './lost-take.ts'
import { getPresence, type Presence } from './presence.ts'
import type { OutgoingWrites } from './result-writer.ts'
import { shareSlots } from './shared-slots.ts'

/** What `consume` returns. */
export interface JobWorker extends Running {
  /**
   * Changes `concurrency`, 0 to 10_000. Jobs that run are not interrupted, so a lower value takes effect as they end. With 0 this
   * worker starts none.
   */
  resize(concurrency: number): void
}

interface RunningWorker {
  readonly executor: JobExecutor
  readonly quotas: QuotaAdmission | undefined
  onResized(): void
  /** Stops fetching. Resolves when the worker has no jobs and no request in flight. */
  drain(): Promise<void>
  close(reason: Error): void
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
      running = startWorker(client, options, store, context)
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
      running?.onResized()
      void presence?.set(announced)
    },
  }
}

interface WorkerContext {
  readonly task: string
  readonly signal: AbortSignal
  readonly announced: { readonly id: string; readonly concurrency: number }
  /** Call this when what the worker announces has changed. */
  announce(): void
}

/**
 * Registers the worker with the dispatcher, which drives it: when `dueAtMs` has come, the dispatcher calls `nextRequest`, and
 * then either `onResponse` or `onError`. After an error, the worker backs off and sends the same writes again.
 */
function startWorker(
  client: JobClient,
  options: WorkerOptions,
  store: JobStore,
  { task, signal, announced, announce }: WorkerContext,
): RunningWorker {
  const { node, name, kind } = client.options
  const { runtime } = node
  const { ttlMs } = options
  const storeClient = getStoreClient(node, store, name)
  const health = trackOutage(node, {
    task,
    fields: { kind, name },
    responseTimeoutMs: 3_500,
    signal,
  })
  const backoff = { baseMs: 50, capMs: retryMaxMs(ttlMs), jitter: 'equal' } as const
  const limits = getLiveLimits(client)
  const quotas: QuotaAdmission | undefined =
    options.quotasOf &&
    new QuotaAdmission(client.options, { onOpened: () => onOpened(), onWaitsChanged: announce })
  const planner: FetchPlanner = new FetchPlanner(client.options, options, store, announced.id, {
    limits,
    quotas,
    listJobsUsingPermits: () => executor.listJobsUsingPermits(),
  })
  const executor: JobExecutor = new JobExecutor(client, options, {
    store,
    storeClient,
    signal,
    onChange,
    onFailure,
    quotas,
    onNotStarted: (job) => planner.onNotStarted(job),
    onDeferred: (job) => planner.onDeferred(job),
    onPermitFreed: () => planner.onPermitFreed(),
    onReleased: () => planner.markJobsAvailable(),
  })
  let lastRequest: { readonly outgoing: OutgoingWrites; readonly fetch: FetchRequest }
  /** Stays set until the whole response is handled, so that a drain cannot finish before its jobs are added. */
  let isInFlight = false
  let failures = 0
  let retryAtMs = 0
  /** Set while the worker searches for the jobs of a take whose response was lost. It fetches nothing meanwhile. */
  let isRecovering = false
  /** Set from the start of a graceful shutdown. The worker then only sends the writes of its remaining jobs. */
  let onDrained: (() => void) | undefined

  const windDown = kind === 'workflow' ? getWindDown(node) : undefined
  const shared = shareSlots(node, name, {
    slotsInUse: () => executor.slotsInUse,
    wake: () => onLocal.ready(),
  })
  const concurrency = (): number => announced.concurrency - (shared?.usedByOthers() ?? 0)
  const mayFetch = (): boolean =>
    onDrained === undefined &&
    !windDown?.isPaused &&
    !isRecovering &&
    !planner.mustWaitForStarts(executor.startingCount)

  function onChange(): void {
    registration.wake()
    if (onDrained) shared?.wakeOthers()
    if (onDrained && executor.isIdle && !isRecovering && !isInFlight) onDrained()
  }

  function onWindDownChange(): void {
    if (onDrained) return
    if (windDown?.isPaused) executor.drain()
    else {
      executor.resume()
      onLocal.ready()
    }
  }

  function onFailure(error: unknown): void {
    failures += 1
    planner.onFailure()
    const retryMs = backoffMs(backoff, runtime.random, 'job-worker', failures)
    retryAtMs = runtime.clock.monotonicMs() + retryMs
    health.failed(error, { retryMs: Math.round(retryMs) })
  }

  async function recover(take: Take, sentAtMs: number): Promise<void> {
    const isUncounted = take.countedAttemptsMax === countsNoAttempt
    isRecovering = true
    const lost = { lease: take.lease, sentAtMs, isUncounted, outage: health, backoff, signal }
    for (const job of await recoverLostTake(client, store, options, lost))
      executor.add(job, sentAtMs, isUncounted)
    isRecovering = false
    onChange()
  }

  const registration = registerWorker(runtime, storeClient, {
    name,
    isFailing: () => failures >= 2,
    reportIfUnresponsive: health.watch,
    dueAtMs() {
      if (executor.writer.hasWrites) return retryAtMs
      if (onDrained !== undefined || isRecovering) return Number.POSITIVE_INFINITY
      return Math.max(
        retryAtMs,
        planner.dueAtMs(mayFetch() ? concurrency() - executor.slotsInUse : 0),
      )
    },
    nextRequest(nowMs) {
      const outgoing = executor.writer.collect(nowMs)
      // The store applies the writes before the take, so the slots that they free are refilled in the same round trip.
      const freeSlots = mayFetch() ? concurrency() - executor.slotsInUse + outgoing.freedSlots : 0
      const fetch = onDrained ? {} : planner.nextRequest(freeSlots, outgoing.freedSlots > 0, nowMs)
      lastRequest = { outgoing, fetch }
      isInFlight = true
      return { writes: outgoing.writes, ...fetch }
    },
    onResponse(response, sentAtMs) {
      failures = 0
      health.recovered()
      planner.onResponse(lastRequest.fetch, response)
      lastRequest.outgoing.onResponse(response.written)
      const isUncounted = lastRequest.fetch.take?.countedAttemptsMax === countsNoAttempt
      for (const job of response.taken) {
        if (hasLostLease(job)) node.observer.count('jobLeasesExpired', { name })
        executor.add(job, sentAtMs, isUncounted)
      }
      for (const child of response.unreported)
        runtime.tasks.spawn(task, async () => void (await client.internals.notifyParent(child)))
      isInFlight = false
      if (onDrained) onChange()
    },
    onError(error, sentAtMs) {
      const { outgoing, fetch } = lastRequest
      isInFlight = false
      planner.markJobsAvailable()
      if (isRefusedValue(error) && outgoing.writes.length > 0) return outgoing.sendSeparately()
      onFailure(error)
      const { take } = fetch
      // The store may have leased jobs to this worker. Workflows let such leases expire, because listing their running runs
      // would also read all sleeping ones.
      if (take && kind === 'job' && outcomeOf(error) === 'unknown')
        runtime.tasks.spawn(task, () => recover(take, sentAtMs))
      else if (onDrained) onChange()
    },
  })

  const wakeAfter = (mark: () => void) => (): void => {
    mark()
    registration.wake()
  }
  const onOpened = wakeAfter(() => planner.requestTake())
  const onLocal = {
    added: wakeAfter(() => planner.onLocalAdd()),
    ready: wakeAfter(() => planner.markJobsAvailable()),
    interrupted: () => executor.heartbeats.probeSoon(),
  }
  const subscriptions = [
    store.watch(
      name,
      'ready',
      wakeAfter(() => planner.onNotification()),
    ),
    store.watch(name, 'interrupted', onLocal.interrupted),
    client.internals.localNotifications.add((notification) => onLocal[notification]()),
    limits.changes.add(onOpened),
    limits.changes.add(announce),
  ]
  if (windDown) subscriptions.push(windDown.changes.add(onWindDownChange))

  return {
    executor,
    quotas,
    onResized: onLocal.ready,
    drain: () =>
      new Promise((resolve) => {
        onDrained = resolve
        quotas?.close()
        executor.drain()
        onChange()
      }),
    close(reason) {
      registration.leave()
      shared?.leave()
      quotas?.close()
      executor.close(reason)
      for (const unsubscribe of subscriptions) unsubscribe()
    },
  }
}
