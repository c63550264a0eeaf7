/**
 * Decides when a worker fetches jobs, and how many. It does no I/O. A request has up to two parts:
 * - Maintenance (`tends`) promotes due jobs, reclaims expired leases and deletes expired jobs. It runs at each poll, when the
 *   store expects a job to be due, and after a notification.
 * - A take leases jobs for the free slots, round-robin among groups. It is sent with maintenance, when a lease ends, and
 *   whenever jobs may be waiting. With permits or rate limits, `limit-planner.ts` builds it.
 */

import { isSlowPoll } from '../../../../core/options/slow-poll.ts'
import type { Exchange } from '../../../../core/ports/jobs/job-exchange.ts'
import type { BatchExchangeResult, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { Clock } from '../../../../core/runtime/clock.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { JobClientOptions, WorkerOptions } from '../internal-types.ts'
import { createLeaseNamer } from './lease-format.ts'
import { blockedPollMs, createLimitPlanner, type LeaseTerms } from './limit-planner.ts'
import { isLimited, type LocalHandler } from './limits.ts'

export type FetchRequest = Omit<Exchange, 'writes'>

export interface FetchPlanner {
  /** Requests a take and maintenance, because a job may be waiting or have a new due time. */
  markJobsAvailable(): void
  /** Called when this process has added a job without a delay, which needs a take but no maintenance. */
  onLocalAdd(): void
  /** Called on a store notification that jobs may be available. Other workers get it too. */
  onNotification(): void
  /** Called when a permit that only this worker counted has become free. */
  onPermitFreed(): void
  /** Called for a job of the last take that was released without starting. It refunds the rate limit. */
  onNotStarted(job: StoredJob): void
  /**
   * Whether the next take must wait until the `starting` jobs have started or been released. Only the last take can be
   * refunded.
   */
  mustWaitForStarts(starting: number): boolean
  /** The monotonic time of the next request, if the worker has nothing to write before then. */
  dueAtMs(freeSlots: number): number
  /** @param releasesLeases the exchange ends leases, which may admit other jobs. */
  nextRequest(freeSlots: number, releasesLeases: boolean, nowMs: number): FetchRequest
  onResponse(request: FetchRequest, response: BatchExchangeResult): void
  onFailure(): void
}

/** The longest pause between two attempts at an exchange. */
export const retryMaxMs = (ttlMs: number): number => Math.min(5_000, ttlMs / 6)

/** The minimum interval between maintenance runs, unless more jobs are due than one run can handle. */
const maintenanceEveryMs = 20
/** The same after a notification that is probably the echo of a job that this process has added. */
const echoMaintenanceEveryMs = 100
/**
 * The interval between takes while a backlog of due jobs is being promoted. Some groups are not visible yet, so frequent takes
 * would be unfair to them.
 */
const takeDuringBacklogMs = 1_000
const takeMax = 500
/** The lag of a worker that has left a job to others, and how long it lasts, which is longer than such a job is delayed. */
const deference = { lagMs: 250, forMs: 90_000 } as const

/** Periodic work is due at multiples of its interval, so that all names of a node share one round trip. */
export const nextMultiple = (afterMs: number, intervalMs: number): number =>
  (Math.floor(afterMs / intervalMs) + 1) * intervalMs

export function createFetchPlanner(
  options: JobClientOptions,
  workerOptions: WorkerOptions,
  store: Pick<JobStore, 'pollMs'>,
  workerId: string,
  listJobsUsingPermits: () => readonly LocalHandler[],
): FetchPlanner {
  const { runtime } = options.node
  const { clock } = runtime
  const nextLease = createLeaseTerms(options, workerOptions, workerId)
  const limits = isLimited(options)
    ? createLimitPlanner(options, nextLease, listJobsUsingPermits)
    : undefined
  const maintenance = new MaintenanceSchedule(clock, store.pollMs, workerOptions.ttlMs)
  const notifications = createNotificationBackoff(runtime)
  let lastGroup = ''
  /** 0 if jobs may be waiting, and infinity if the last take has left none. Limits can set a time in between. */
  let nextTakeAtMs = 0
  let lastTakeAtMs = Number.NEGATIVE_INFINITY
  let hasAddedLocally = false
  /** Lowered after a take of large inputs, so that the store does not scan many jobs to lease a few. */
  let takeLimit = takeMax
  /** Set if jobs may have arrived since the last take was sent, so that its response cannot postpone the next one. */
  let mustTakeAgain = false

  function requestTake(): void {
    mustTakeAgain = true
    nextTakeAtMs = 0
  }

  return {
    markJobsAvailable() {
      requestTake()
      maintenance.request(maintenanceEveryMs)
    },
    onLocalAdd() {
      requestTake()
      hasAddedLocally = true
      notifications.expectEcho()
    },
    onNotification: notifications.onNotification,
    onPermitFreed() {
      if (limits?.hasPermits) requestTake()
    },
    onNotStarted(job) {
      limits?.onNotStarted(job)
      maintenance.deferToOthers()
    },
    mustWaitForStarts: (starting) =>
      starting > 0 &&
      limits?.hasRate === true &&
      clock.monotonicMs() < lastTakeAtMs + blockedPollMs,
    dueAtMs(freeSlots) {
      if (maintenance.hasMoreDue || maintenance.isInOutage) return 0
      const atMs = Math.min(maintenance.dueAtMs, notifications.dueAtMs())
      if (freeSlots > 0) return Math.min(nextTakeAtMs, atMs)
      return Math.max(atMs, maintenance.lastAtMs + blockedPollMs)
    },
    nextRequest(freeSlots, releasesLeases, nowMs) {
      const takesAnyway = releasesLeases || nowMs >= nextTakeAtMs
      if (notifications.consume(nowMs, takesAnyway)) {
        requestTake()
        maintenance.request(hasAddedLocally ? echoMaintenanceEveryMs : maintenanceEveryMs)
        hasAddedLocally = false
      }
      const runsMaintenance = maintenance.startIfDue(nowMs)
      const waitsForBacklog = maintenance.hasMoreDue && nowMs < lastTakeAtMs + takeDuringBacklogMs
      if (freeSlots <= 0 || waitsForBacklog) {
        if (runsMaintenance || releasesLeases) nextTakeAtMs = 0
        return { tends: runsMaintenance }
      }
      if (!runsMaintenance && !releasesLeases && nowMs < nextTakeAtMs) return {}
      mustTakeAgain = false
      const limit = Math.min(freeSlots, takeLimit)
      // In V8, an object that begins with a spread gets a shape of its own, which deoptimizes the code that reads it.
      const request = limits?.nextRequest(lastGroup, limit) ?? {
        take: { limit, after: lastGroup, ...nextLease() },
      }
      if (request.take !== undefined) lastTakeAtMs = nowMs
      return { tends: runsMaintenance, ...request }
    },
    onFailure: () => maintenance.onFailure(),
    onResponse(request, response) {
      const { tends: ranMaintenance = false, take, survey: countsRequest } = request
      const { taken } = response
      const nowMs = clock.monotonicMs()
      maintenance.onResponse(ranMaintenance, response, nowMs)
      if (take === undefined && countsRequest === undefined) return
      notifications.onFetched(taken.length > 0 || Boolean(response.surveyed?.groups.length))
      lastGroup = taken.at(-1)?.group ?? lastGroup
      if (taken.length > 0 || response.isTruncated)
        takeLimit = response.isTruncated ? 2 * taken.length + 1 : Math.min(takeMax, 2 * takeLimit)
      let pauseMs = limits?.onResponse(request, response) ?? Number.POSITIVE_INFINITY
      // The limit is divided equally among groups, so a take from several can be short although more jobs wait.
      if (take !== undefined && 'limit' in take) {
        if (taken.length === take.limit || taken.some(({ group }) => group !== lastGroup))
          pauseMs = 0
      }
      nextTakeAtMs = mustTakeAgain || response.isTruncated ? 0 : nowMs + pauseMs
    },
  }
}

function createLeaseTerms(
  { node, kind }: JobClientOptions,
  { ttlMs, attemptsMax }: WorkerOptions,
  workerId: string,
): () => LeaseTerms {
  const nextLease = createLeaseNamer(node.runtime, workerId)
  const overridesStatus = kind === 'workflow'
  const countedAttemptsMax = attemptsMax === undefined ? undefined : attemptsMax - 1
  return () => ({ lease: nextLease(), ttlMs, pins: overridesStatus, countedAttemptsMax })
}

/** Decides when a worker's exchange includes maintenance. */
class MaintenanceSchedule {
  lastAtMs = Number.NEGATIVE_INFINITY
  /** The last run left due jobs behind, so the next follows at once. */
  hasMoreDue = false
  /** The store has not responded for half of a lease's TTL. */
  isInOutage = false
  #nextAtMs = 0
  /**
   * No worker could renew a lease or store a result during an outage. So afterwards, expired leases are left alone until their
   * holders have had time to retry.
   */
  #reclaimFromMs = 0
  #deferUntilMs = Number.NEGATIVE_INFINITY
  #respondedAtMs: number
  readonly #clock: Clock
  readonly #pollMs: number
  readonly #ttlMs: number

  constructor(clock: Clock, pollMs: number, ttlMs: number) {
    this.#clock = clock
    this.#pollMs = isSlowPoll(pollMs) ? pollMs : Math.min(pollMs, ttlMs)
    this.#ttlMs = ttlMs
    this.#respondedAtMs = clock.monotonicMs()
  }

  get dueAtMs(): number {
    return Math.max(this.#nextAtMs, this.#reclaimFromMs)
  }

  /** Makes the next run due at most `intervalMs` after the last. */
  request(intervalMs: number): void {
    this.#nextAtMs = Math.min(this.#nextAtMs, this.lastAtMs + intervalMs)
  }

  /** All workers wake when a job is due. If the fastest cannot run it, it would take and release the job every time. */
  deferToOthers(): void {
    this.#deferUntilMs = this.#clock.monotonicMs() + deference.forMs
  }

  startIfDue(nowMs: number): boolean {
    if (this.isInOutage || (!this.hasMoreDue && nowMs < this.dueAtMs)) return false
    this.lastAtMs = nowMs
    this.#nextAtMs = nextMultiple(nowMs, this.#pollMs)
    return true
  }

  onResponse(hasRun: boolean, { hasMoreDue, nextInMs }: BatchExchangeResult, nowMs: number): void {
    if (this.isInOutage) this.#reclaimFromMs = nowMs + 1.5 * retryMaxMs(this.#ttlMs)
    this.isInOutage = false
    this.#respondedAtMs = nowMs
    if (hasRun) this.hasMoreDue = hasMoreDue === true
    if (nextInMs === undefined) return
    const earliestMs = this.lastAtMs + maintenanceEveryMs
    const lagMs = nowMs < this.#deferUntilMs ? deference.lagMs : 0
    this.#nextAtMs = Math.min(this.#nextAtMs, Math.max(nowMs + nextInMs + lagMs, earliestMs))
  }

  onFailure(): void {
    if (this.#clock.monotonicMs() - this.#respondedAtMs < this.#ttlMs / 2) return
    this.hasMoreDue = false
    this.isInOutage = true
  }
}

const missesBeforeBackoff = 3
const waitMsPerMiss = 10
const waitMsMax = 250
const echoWithinMs = 10

/**
 * Avoids a thundering herd. A store notification reaches all workers, but only one gets the job, so a worker whose fetches
 * keep finding nothing delays its reaction to the next one. The worker that gets the jobs never waits, and none waits if
 * notifications are `waitMsMax` apart.
 */
interface NotificationBackoff {
  onNotification(): void
  /** The monotonic time at which to act on the pending notification, or infinity if there is none. */
  dueAtMs(): number
  /** The store will announce a job that this worker is already fetching, so notifications briefly wait for another take. */
  expectEcho(): void
  /** Clears the pending notification if it is due or a take is sent anyway, and returns whether it did. */
  consume(nowMs: number, takesAnyway: boolean): boolean
  /** Call this after every fetch, whatever triggered it. */
  onFetched(hasFoundJobs: boolean): void
}

function createNotificationBackoff({ clock, random }: Runtime): NotificationBackoff {
  let isPending = false
  /** Whether only a notification caused the current fetch. No other empty fetch counts as a miss. */
  let isNotifiedFetch = false
  let misses = 0
  let notBeforeMs = 0
  let echoUntilMs = 0
  const dueAtMs = (): number =>
    isPending ? Math.max(notBeforeMs, echoUntilMs) : Number.POSITIVE_INFINITY
  return {
    onNotification() {
      isPending = true
    },
    dueAtMs,
    expectEcho() {
      echoUntilMs = clock.monotonicMs() + echoWithinMs
    },
    consume(nowMs, takesAnyway) {
      if (!isPending || (nowMs < dueAtMs() && !takesAnyway)) return false
      isPending = false
      isNotifiedFetch = !takesAnyway
      return true
    },
    onFetched(hasFoundJobs) {
      if (hasFoundJobs) {
        misses = 0
        notBeforeMs = 0
      } else if (isNotifiedFetch && ++misses > missesBeforeBackoff) {
        const waitMs = Math.min(waitMsMax, (misses - missesBeforeBackoff) * waitMsPerMiss)
        notBeforeMs = clock.monotonicMs() + waitMs * (1 - random.fraction('job-hint') / 2)
      }
      isNotifiedFetch = false
    },
  }
}
