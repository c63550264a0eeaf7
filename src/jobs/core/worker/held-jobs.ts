/**
 * The jobs that one worker holds: their slots, their heartbeats, and what they have to write next.
 */
import { errorFields } from '../../../errors/describe-error.ts'
import { handlerTurnsOf } from '../../../messaging/dispatch/handler-turns.ts'
import type { JobWrite, WriteResult } from '../../../ports/jobs/job-exchange.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import { leaseDriftMargin } from '../../../ports/lease-store.ts'
import {
  type Deadline,
  type Deadlines,
  deadlineOf,
  deadlines,
} from '../../../runtime/lifecycle/deadlines.ts'
import { lengthOfWrite, requestLengthMax, writesMax } from '../batches.ts'
import type { JobCore, WorkerOptions } from '../core-contract.ts'
import { HeldJob, type Holder } from './held-job.ts'

interface Lease {
  /** The next heartbeat, and while that is on its way, the time at which the lease may be given away. */
  readonly deadline: Deadline
  validUntilMs: number
  readonly unhold: () => void
}

/** The writes of one exchange. */
export interface Outgoing {
  readonly writes: readonly JobWrite[]
  /** How many of them end a lease. */
  readonly freed: number
  answered(written: readonly WriteResult[], sentAtMs: number): void
}

/** A job whose work threw is tried again after this time. */
const faultDelayMs = 5_000

export class HeldJobs implements Holder {
  readonly core: JobCore
  readonly #options: WorkerOptions
  readonly #changed: () => void
  readonly #leases = new Map<HeldJob, Lease>()
  /** Those that take a slot: their lease is held, or their work goes on after it was lost. */
  readonly #busy = new Set<HeldJob>()
  /** Those whose work has not returned. */
  readonly #working = new Set<HeldJob>()
  readonly #writing = new Set<HeldJob>()
  readonly #renewing = new Set<HeldJob>()
  readonly #deadlines: Deadlines
  #isDraining = false

  /** @param changed there is something to write, or a slot is free. */
  constructor(core: JobCore, options: WorkerOptions, changed: () => void) {
    const { clock, timers } = core.options.node.runtime
    this.core = core
    this.#options = options
    this.#changed = changed
    this.#deadlines = deadlines(clock, timers)
  }

  get size(): number {
    return this.#busy.size
  }

  get isIdle(): boolean {
    return this.#leases.size === 0 && this.#working.size === 0
  }

  get hasWrites(): boolean {
    return this.#writing.size > 0 || this.#renewing.size > 0
  }

  /** @param sentAtMs when the take was sent. */
  add(job: StoredJob, sentAtMs: number): void {
    const held = new HeldJob(this, job)
    const { waiters } = this.core.internals
    const deadline = deadlineOf(0, (nowMs) => this.#heartbeat(held, lease, nowMs))
    const lease: Lease = { deadline, validUntilMs: 0, unhold: waiters.hold(job.id) }
    this.#leases.set(held, lease)
    this.#busy.add(held)
    this.#working.add(held)
    this.#renewed(lease, sentAtMs)
    waiters.publish(job)
    handlerTurnsOf(this.core.options.node.runtime)(() => void this.#work(held))
  }

  wants(held: HeldJob): void {
    this.#writing.add(held)
    this.#changed()
  }

  check(held: HeldJob): void {
    const lease = this.#leases.get(held)
    if (lease === undefined || held.stopped !== undefined) return
    const nowMs = this.core.options.node.runtime.clock.monotonicMs()
    if (nowMs >= lease.validUntilMs) this.#heartbeat(held, lease, nowMs)
  }

  left(held: HeldJob): void {
    const lease = this.#leases.get(held)
    if (lease !== undefined) this.#deadlines.remove(lease.deadline)
    for (const all of [this.#leases, this.#writing, this.#renewing]) all.delete(held)
    if (!this.#working.has(held)) this.#busy.delete(held)
    lease?.unhold()
    this.#changed()
  }

  /** Asks the store about every lease now, because another process has changed a running job. */
  checkAll(): void {
    for (const held of this.#leases.keys()) if (held.stopped === undefined) this.#renewing.add(held)
    if (this.#renewing.size > 0) this.#changed()
  }

  /** What was not answered is given again by the next call. */
  outgoing(): Outgoing {
    const sent: (readonly [HeldJob, JobWrite])[] = []
    const move = { to: 'renew', inMs: this.#options.ttlMs } as const
    for (const held of this.#renewing) {
      if (sent.length === writesMax / 2 && this.#writing.size > 0) break
      if (sent.push([held, { id: held.job.id, lease: held.job.lease, move }]) === writesMax) break
    }
    // A job that ends its lease needs no renewal, and after an unknown outcome it would be refused.
    const renewals = sent
      .splice(0)
      .filter(([held]) => held.nextWrite()?.move === undefined || !this.#renewing.delete(held))
    sent.push(...renewals)
    let [length, freed] = [0, 0]
    for (const held of this.#writing) {
      if (sent.length === writesMax || length >= requestLengthMax) break
      const write = held.nextWrite() as JobWrite
      sent.push([held, write])
      length += lengthOfWrite(write)
      if (write.move !== undefined && this.#busy.has(held)) freed += 1
    }
    const answered = (written: readonly WriteResult[], sentAtMs: number): void => {
      for (const [index, [held, write]] of sent.entries())
        this.#answered(held, write, written[index] as WriteResult, sentAtMs)
    }
    return { writes: sent.map(([, write]) => write), freed, answered }
  }

  drain(): void {
    this.#isDraining = true
    for (const held of this.#leases.keys()) held.drain()
  }

  /** Stops all work, and gives its jobs back without counting the attempt. A workflow's count says that steps were interrupted. */
  giveBack(why: Error): void {
    const refund = this.core.options.kind === 'job' ? 1 : 0
    for (const held of [...this.#leases.keys()]) {
      this.#release(held, 0, held.job.attempt - refund)
      held.stop(why)
    }
    this.#working.clear()
    this.#changed()
  }

  close(why: Error): void {
    for (const held of [...this.#leases.keys()]) held.abandon(why)
    this.#deadlines.close()
  }

  #answered(held: HeldJob, write: JobWrite, written: WriteResult, sentAtMs: number): void {
    const lease = this.#leases.get(held)
    const isRenewal = write.move?.to === 'renew'
    if (isRenewal) this.#renewing.delete(held)
    if (isRenewal && lease !== undefined && held.stopped === undefined)
      this.#renewed(lease, sentAtMs)
    // Work that goes on after it has ended its lease, as after a timeout, takes no slot.
    if (!isRenewal && write.move !== undefined && written.outcome !== 'behind')
      this.#busy.delete(held)
    held.answered(write, written)
    if (isRenewal) return
    // To the end of the line, so that no job keeps the others from writing.
    this.#writing.delete(held)
    if (held.hasWrites) this.#writing.add(held)
  }

  #renewed(lease: Lease, sentAtMs: number): void {
    const { ttlMs } = this.#options
    lease.validUntilMs = sentAtMs + ttlMs * (1 - leaseDriftMargin)
    lease.deadline.atMs = sentAtMs + ttlMs / 3
    this.#deadlines.add(lease.deadline)
  }

  #heartbeat(held: HeldJob, lease: Lease, nowMs: number): void {
    if (nowMs < lease.validUntilMs) {
      lease.deadline.atMs = lease.validUntilMs
      this.#renewing.add(held)
      this.#changed()
      return
    }
    const { node, kind, name } = this.core.options
    this.#deadlines.remove(lease.deadline)
    this.#renewing.delete(held)
    lease.unhold()
    node.observer.event('jobLeaseLost', { kind, name, id: held.job.id })
    held.lapse()
  }

  async #work(held: HeldJob): Promise<void> {
    const { node, kind, name } = this.core.options
    const { id, attempt } = held.job
    let delayMs = 0
    try {
      if (this.#isDraining || held.stopped !== undefined) this.#release(held, 0, attempt - 1)
      else await this.#options.work(held)
    } catch (error) {
      if (held.stopped === undefined) {
        delayMs = faultDelayMs
        node.observer.event('jobInterrupted', {
          kind,
          name,
          id,
          retryMs: delayMs,
          ...errorFields(error),
        })
      }
    }
    this.#working.delete(held)
    if (held.isGone) this.#busy.delete(held)
    else this.#release(held, delayMs, attempt)
    this.#changed()
  }

  #release(held: HeldJob, inMs: number, attempt: number): void {
    // It fails if the lease has ended or was lost, and then there is nothing to give back.
    held.release(inMs, { attempt }).catch(() => {})
  }
}
