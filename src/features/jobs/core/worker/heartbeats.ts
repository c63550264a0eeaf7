/**
 * Renews the leases of one worker, and detects their expiry. It also sends probes: read-only renewals, through which a running
 * job learns that it was cancelled or has a signal.
 */

import { usualPollMaxMs } from '../../../../core/options/slow-poll.ts'
import type { JobWrite, WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type { JobStore, Locked } from '../../../../core/ports/jobs/job-store.ts'
import { leaseDriftMargin } from '../../../../core/ports/lease-store.ts'
import {
  createDeadline,
  createDeadlines,
  type Deadline,
  type Deadlines,
} from '../../../../core/runtime/lifecycle/deadlines.ts'
import { type Outage, trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import type { JobClient } from '../internal-types.ts'
import { isLocked } from '../store/isolated-batch.ts'
import type { StoreClient } from '../store/store-client.ts'
import { nextMultiple } from './fetch-planner.ts'
import type { LeasedJob } from './leased-job.ts'

export interface HeartbeatOptions {
  readonly store: Pick<JobStore, 'pollMs'>
  readonly storeClient: StoreClient
  readonly ttlMs: number
  readonly signal: AbortSignal
  onExpired(leased: LeasedJob): void
}

interface Lease {
  /** Fires when the next renewal is due or, while a renewal is in flight, when the lease expires. */
  readonly deadline: Deadline
  validUntilMs: number
  /** How often in a row a renewal has found its row locked. */
  lockedCount: number
  /** `stale`: the probe in flight may have missed a change. */
  probe: 'none' | 'in-flight' | 'stale'
}

/** Leases are probed at most this often, however many signals and cancellations there are. */
const probeEveryMs = 20

export class Heartbeats {
  readonly #client: JobClient
  readonly #options: HeartbeatOptions
  readonly #leases = new Map<LeasedJob, Lease>()
  readonly #deadlines: Deadlines
  readonly #outage: Outage
  readonly #nextProbe = createDeadline(Number.POSITIVE_INFINITY, (nowMs) => this.#probeAll(nowMs))
  #probedAtMs = Number.NEGATIVE_INFINITY
  #areRenewalsFailing = false
  #notifiedAtMs = Number.NEGATIVE_INFINITY

  constructor(client: JobClient, options: HeartbeatOptions) {
    const { node, kind, name } = client.options
    const { signal } = options
    const task = `the heartbeat of ${client.subject}`
    this.#client = client
    this.#options = options
    this.#deadlines = createDeadlines(node.runtime.clock, node.runtime.timers)
    this.#outage = trackOutage(node, {
      task,
      fields: { kind, name },
      responseTimeoutMs: 3_500,
      signal,
    })
  }

  /** @param sentAtMs when the take was sent. */
  add(leased: LeasedJob, sentAtMs: number): void {
    const deadline = createDeadline(0, (nowMs) => this.#onDue(leased, lease, nowMs))
    const lease: Lease = { deadline, validUntilMs: 0, probe: 'none', lockedCount: 0 }
    this.#leases.set(leased, lease)
    this.#extend(lease, sentAtMs)
    if (this.#notifiedAtMs >= sentAtMs) this.probeSoon()
    else if (this.#nextProbe.before === undefined) this.#scheduleProbe(sentAtMs)
  }

  remove(leased: LeasedJob): void {
    const lease = this.#leases.get(leased)
    if (lease !== undefined) this.#deadlines.remove(lease.deadline)
    this.#leases.delete(leased)
  }

  /** Checks the clock, because the expiry timer may not have fired yet after a pause of the process. */
  checkExpiry(leased: LeasedJob): void {
    const lease = this.#leases.get(leased)
    const nowMs = this.#nowMs()
    if (lease !== undefined && nowMs >= lease.validUntilMs) this.#onDue(leased, lease, nowMs)
  }

  /**
   * Lets a write renew the lease, in two cases. The job's own writes can keep its row locked against separate heartbeats. And a
   * write that counts an attempt must not leave an expired lease behind, however late a stalled server applies it, or the job
   * could fail without having run.
   */
  withRenewal(leased: LeasedJob, write: JobWrite): JobWrite {
    if (write.move !== undefined) return write
    const isNeeded = write.attempt !== undefined || this.#leases.get(leased)?.lockedCount
    return isNeeded ? { ...write, move: this.buildRenewal(leased).move } : write
  }

  /** Handles the result of a write that `withRenewal` has changed. */
  onRenewed(leased: LeasedJob, result: WriteResult | Locked, sentAtMs: number): void {
    const lease = this.#leases.get(leased)
    if (lease !== undefined && result.outcome === 'applied') this.#extend(lease, sentAtMs)
  }

  /** Call this when someone else has changed a running job. That may be a job whose take is still in flight. */
  probeSoon(): void {
    this.#notifiedAtMs = this.#nowMs()
    if (this.#leases.size === 0) return
    this.#nextProbe.atMs = Math.min(this.#nextProbe.atMs, this.#probedAtMs + probeEveryMs)
    this.#deadlines.add(this.#nextProbe)
  }

  close(): void {
    this.#deadlines.close()
  }

  #nowMs(): number {
    return this.#client.options.node.runtime.clock.monotonicMs()
  }

  /**
   * Records a confirmed lease, and schedules its renewal after about a third of the TTL. The time is rounded so that renewals
   * are batched.
   */
  #extend(lease: Lease, sentAtMs: number): void {
    const { ttlMs } = this.#options
    lease.lockedCount = 0
    lease.validUntilMs = Math.max(lease.validUntilMs, sentAtMs + ttlMs * (1 - leaseDriftMargin))
    lease.deadline.atMs = nextMultiple(sentAtMs + ttlMs / 4, ttlMs / 12)
    this.#deadlines.add(lease.deadline)
  }

  /** Without notifications, a periodic probe is the only way to learn of a cancellation. */
  #scheduleProbe(nowMs: number): void {
    const pollMs = Math.min(this.#options.store.pollMs, usualPollMaxMs)
    this.#nextProbe.atMs = nextMultiple(nowMs, Math.max(pollMs, 1_000))
    this.#deadlines.add(this.#nextProbe)
  }

  #onDue(leased: LeasedJob, lease: Lease, nowMs: number): void {
    if (leased.stopReason === undefined && nowMs < lease.validUntilMs) {
      lease.deadline.atMs = lease.validUntilMs
      void this.#renew(leased, lease, nowMs)
      return
    }
    this.remove(leased)
    if (leased.stopReason === undefined) this.#options.onExpired(leased)
  }

  async #renew(leased: LeasedJob, lease: Lease, sentAtMs: number): Promise<void> {
    const isRenewed = await this.#send(leased, lease, false)
    if (!this.#leases.has(leased)) return
    if (isRenewed) return this.#extend(lease, sentAtMs)
    const retryAtMs = nextMultiple(this.#nowMs(), Math.min(500, this.#options.ttlMs / 12))
    lease.deadline.atMs = Math.min(lease.validUntilMs, retryAtMs)
    this.#deadlines.add(lease.deadline)
  }

  #probeAll(nowMs: number): void {
    this.#probedAtMs = nowMs
    if (this.#leases.size > 0) this.#scheduleProbe(nowMs)
    else {
      this.#nextProbe.atMs = Number.POSITIVE_INFINITY
      this.#deadlines.remove(this.#nextProbe)
    }
    for (const [leased, lease] of this.#leases) {
      if (lease.probe !== 'none') lease.probe = 'stale'
      else if (leased.stopReason === undefined) void this.#probe(leased, lease)
    }
  }

  async #probe(leased: LeasedJob, lease: Lease): Promise<void> {
    lease.probe = 'in-flight'
    await this.#send(leased, lease, true)
    if ((lease as Lease).probe === 'stale') this.probeSoon()
    lease.probe = 'none'
  }

  buildRenewal({ job: { id, lease } }: LeasedJob, isProbe = false): JobWrite {
    return { id, lease, move: { to: 'renew', inMs: this.#options.ttlMs, isProbe } }
  }

  /** Never rejects. @returns whether the store has confirmed the lease. */
  async #send(leased: LeasedJob, lease: Lease, isProbe: boolean): Promise<boolean> {
    const { node, name } = this.#client.options
    const { id } = leased.job
    const write = this.buildRenewal(leased, isProbe)
    try {
      const result = await this.#outage.watch(this.#options.storeClient.renew({ name, write }))
      if (result instanceof Error) throw result
      // A probe only reads, so it succeeds while a lock on the table holds renewals up.
      if (!isProbe) this.#areRenewalsFailing = false
      if (!this.#areRenewalsFailing) this.#outage.recovered()
      if (!isLocked(result)) return leased.onHeartbeat(result)
      if (++lease.lockedCount === 3) node.observer.event('jobRowLocked', { name, id })
    } catch (error) {
      this.#areRenewalsFailing ||= !isProbe
      this.#outage.failed(error)
    }
    return false
  }
}
