/**
 * Decides when a worker fetches jobs, and how many. It does no I/O. A request has up to two parts:
 * - Maintenance (`tends`) promotes due jobs, reclaims expired leases and deletes expired jobs. It runs at each poll, when the
 *   store expects a job to be due, and after a notification.
 * - A take leases jobs for the free slots, round-robin among groups. It is sent with maintenance, when a lease ends, and
 *   whenever jobs may be waiting. With permits, rate limits or an exhausted quota, `limit-planner.ts` builds it.
 */

import { isSlowPoll } from '../../../../core/options/slow-poll.ts'
import type { Exchange, LeaseTerms, Share } from '../../../../core/ports/jobs/job-exchange.ts'
import type { BatchExchangeResult, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { Clock } from '../../../../core/runtime/clock.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { JobClientOptions, WorkerOptions } from '../internal-types.ts'
import { countsNoAttempt, createLeaseNamer } from './lease-format.ts'
import { blockedPollMs, LimitPlanner, type Restrictions } from './limit-planner.ts'

export type FetchRequest = Omit<Exchange, 'writes'>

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

export class FetchPlanner {
  readonly #clock: Clock
  readonly #nextLease: (shares?: readonly Share[]) => LeaseTerms
  readonly #limits: LimitPlanner
  readonly #maintenance: MaintenanceSchedule
  readonly #notifications: NotificationBackoff
  #lastGroup = ''
  /** 0 if jobs may be waiting, and infinity if the last take has left none. Limits can set a time in between. */
  #nextTakeAtMs = 0
  #lastTakeAtMs = Number.NEGATIVE_INFINITY
  #hasAddedLocally = false
  #hasTakenJobs = false
  /** Lowered after a take of large inputs, so that the store does not scan many jobs to lease a few. */
  #takeLimit = takeMax
  /** Set if jobs may have arrived since the last take was sent, so that its response cannot postpone the next one. */
  #mustTakeAgain = false

  constructor(
    options: JobClientOptions,
    workerOptions: WorkerOptions,
    store: Pick<JobStore, 'pollMs'>,
    workerId: string,
    restrictions: Restrictions,
  ) {
    const { runtime } = options.node
    this.#clock = runtime.clock
    this.#nextLease = createLeaseTerms(options, workerOptions, workerId, restrictions)
    this.#limits = new LimitPlanner(runtime, restrictions, this.#nextLease)
    this.#maintenance = new MaintenanceSchedule(runtime.clock, store.pollMs, workerOptions.ttlMs)
    this.#notifications = new NotificationBackoff(runtime)
  }

  requestTake(): void {
    this.#mustTakeAgain = true
    this.#nextTakeAtMs = 0
  }

  /** Requests a take and maintenance, because a job may be waiting or have a new due time. */
  markJobsAvailable(): void {
    this.requestTake()
    this.#maintenance.request(maintenanceEveryMs)
  }

  /** Called when this process has added a job without a delay, which needs a take but no maintenance. */
  onLocalAdd(): void {
    this.requestTake()
    this.#hasAddedLocally = true
    this.#notifications.expectEcho()
  }

  /** Called on a store notification that jobs may be available. Other workers get it too. */
  onNotification(): void {
    this.#notifications.onNotification()
  }

  /** Called when a permit that only this worker counted has become free. */
  onPermitFreed(): void {
    if (this.#limits.hasPermits) this.requestTake()
  }

  /** Called for a job of the last take that is left to other workers. It refunds the rate limit. */
  onNotStarted(job: StoredJob): void {
    this.#limits.onNotStarted(job)
    this.#maintenance.deferToOthers()
  }

  /** The same for a job over a quota, which no other worker could start either. */
  onDeferred(job: StoredJob): void {
    this.#limits.onNotStarted(job)
  }

  /**
   * Whether the next take must wait until the `starting` jobs have started or been released. Only the last take can be
   * refunded.
   */
  mustWaitForStarts(starting: number): boolean {
    if (starting === 0 || !this.#limits.hasRate) return false
    return this.#clock.monotonicMs() < this.#lastTakeAtMs + blockedPollMs
  }

  /** The monotonic time of the next request, if the worker has nothing to write before then. */
  dueAtMs(freeSlots: number): number {
    const maintenance = this.#maintenance
    if (maintenance.hasMoreDue || maintenance.isInOutage) return 0
    const atMs = Math.min(maintenance.dueAtMs, this.#notifications.dueAtMs)
    if (freeSlots > 0) return Math.min(this.#nextTakeAtMs, atMs)
    return Math.max(atMs, maintenance.lastAtMs + blockedPollMs)
  }

  /** @param releasesLeases the exchange ends leases, which may admit other jobs. */
  nextRequest(freeSlots: number, releasesLeases: boolean, nowMs: number): FetchRequest {
    const maintenance = this.#maintenance
    const takesAnyway = releasesLeases || nowMs >= this.#nextTakeAtMs
    if (this.#notifications.consume(nowMs, takesAnyway)) {
      this.requestTake()
      maintenance.request(this.#hasAddedLocally ? echoMaintenanceEveryMs : maintenanceEveryMs)
      this.#hasAddedLocally = false
    }
    const runsMaintenance = maintenance.startIfDue(nowMs)
    const waitsForBacklog =
      maintenance.hasMoreDue && nowMs < this.#lastTakeAtMs + takeDuringBacklogMs
    if (freeSlots <= 0 || waitsForBacklog) {
      if (runsMaintenance || releasesLeases) this.#nextTakeAtMs = 0
      return { tends: runsMaintenance }
    }
    if (!runsMaintenance && !releasesLeases && nowMs < this.#nextTakeAtMs) return {}
    this.#mustTakeAgain = false
    const limit = Math.min(freeSlots, this.#takeLimit)
    // In V8, an object that begins with a spread gets a shape of its own, which deoptimizes the code that reads it.
    const request = this.#limits.nextRequest(this.#lastGroup, limit) ?? {
      take: { limit, after: this.#lastGroup, ...this.#nextLease() },
    }
    if (request.take !== undefined) this.#lastTakeAtMs = nowMs
    return { tends: runsMaintenance, ...request }
  }

  /**
   * The lease for an eager start, if the worker knows of no waiting job and has no limit to count. A worker that has never had a
   * job gets none: its process may be a script that adds a job and exits, which would leave that job leased.
   */
  nextEagerLease(): LeaseTerms | undefined {
    const isIdle = this.#hasTakenJobs && this.#nextTakeAtMs === Number.POSITIVE_INFINITY
    const hasLimits = this.#limits.hasRate || this.#limits.hasPermits
    return isIdle && !hasLimits ? this.#nextLease() : undefined
  }

  onFailure(): void {
    this.#maintenance.onFailure()
  }

  onResponse(request: FetchRequest, response: BatchExchangeResult): void {
    const { tends: ranMaintenance = false, take, survey } = request
    const { taken, isTruncated } = response
    const nowMs = this.#clock.monotonicMs()
    this.#maintenance.onResponse(ranMaintenance, response, nowMs)
    if (take === undefined && survey === undefined) return
    this.#notifications.onFetched(taken.length > 0 || Boolean(response.surveyed?.groups.length))
    if (taken.length > 0) this.#hasTakenJobs = true
    const lastGroup = taken.at(-1)?.group
    if (lastGroup !== undefined && !this.#limits.wasVisit) this.#lastGroup = lastGroup
    if (isTruncated) this.#takeLimit = 2 * taken.length + 1
    else if (taken.length > 0) this.#takeLimit = Math.min(takeMax, 2 * this.#takeLimit)
    let pauseMs = Number.POSITIVE_INFINITY
    if (survey !== undefined) pauseMs = this.#limits.onResponse(request, response)
    else if (take !== undefined && 'limit' in take) {
      // The limit is divided equally among groups, so a take from several can be short although more jobs wait.
      const isOfSeveralGroups = taken.some(({ group }) => group !== lastGroup)
      if (taken.length === take.limit || isOfSeveralGroups) pauseMs = 0
    }
    this.#nextTakeAtMs = this.#mustTakeAgain || isTruncated ? 0 : nowMs + pauseMs
  }
}

/**
 * A take normally counts the attempts of its jobs, which saves a write. It does not if a quota may refuse them, because a crash
 * before their release would then use up an attempt that never started.
 */
function createLeaseTerms(
  { node, kind }: JobClientOptions,
  { ttlMs, attemptsMax }: WorkerOptions,
  workerId: string,
  { quotas }: Restrictions,
): (shares?: readonly Share[]) => LeaseTerms {
  const nextLease = createLeaseNamer(node.runtime, workerId)
  const overridesStatus = kind === 'workflow'
  const allButLast = attemptsMax === undefined ? undefined : attemptsMax - 1
  return (shares) => ({
    lease: nextLease(),
    ttlMs,
    pins: overridesStatus,
    countedAttemptsMax: quotas?.mayRefuse(shares) ? countsNoAttempt : allButLast,
  })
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
class NotificationBackoff {
  readonly #runtime: Runtime
  #isPending = false
  /** Whether only a notification caused the current fetch. No other empty fetch counts as a miss. */
  #isNotifiedFetch = false
  #misses = 0
  #notBeforeMs = 0
  #echoUntilMs = 0

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  /** The monotonic time at which to act on the pending notification, or infinity if there is none. */
  get dueAtMs(): number {
    if (!this.#isPending) return Number.POSITIVE_INFINITY
    return Math.max(this.#notBeforeMs, this.#echoUntilMs)
  }

  onNotification(): void {
    this.#isPending = true
  }

  /** The store will announce a job that this worker is already fetching, so notifications briefly wait for another take. */
  expectEcho(): void {
    this.#echoUntilMs = this.#runtime.clock.monotonicMs() + echoWithinMs
  }

  /** Clears the pending notification if it is due or a take is sent anyway, and returns whether it did. */
  consume(nowMs: number, takesAnyway: boolean): boolean {
    if (!this.#isPending || (nowMs < this.dueAtMs && !takesAnyway)) return false
    this.#isPending = false
    this.#isNotifiedFetch = !takesAnyway
    return true
  }

  /** Call this after every fetch, whatever triggered it. */
  onFetched(hasFoundJobs: boolean): void {
    const { clock, random } = this.#runtime
    const wasNotified = this.#isNotifiedFetch
    this.#isNotifiedFetch = false
    if (hasFoundJobs) {
      this.#misses = 0
      this.#notBeforeMs = 0
      return
    }
    if (!wasNotified) return
    this.#misses += 1
    if (this.#misses <= missesBeforeBackoff) return
    const waitMs = Math.min(waitMsMax, (this.#misses - missesBeforeBackoff) * waitMsPerMiss)
    this.#notBeforeMs = clock.monotonicMs() + waitMs * (1 - random.fraction('job-hint') / 2)
  }
}
