/**
 * Runs the jobs that one worker has leased, and accounts for their concurrency slots.
 *
 * A job has a lease, a slot and a running `work` function, which normally end together. They are tracked separately because
 * work can outlive its lease, for example after a cancellation.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { isRefusedValue } from '../../../../core/primitives/calls/batcher.ts'
import { getHandlerScheduler } from '../../../../core/runtime/lifecycle/handler-scheduler.ts'
import type { JobClient, WorkerOptions } from '../internal-types.ts'
import { type Isolation, tryIsolate } from './crash-isolation.ts'
import { type HeartbeatOptions, Heartbeats } from './heartbeats.ts'
import { LeasedJob, type LeaseHolder } from './leased-job.ts'
import type { LocalHandler } from './limits.ts'
import { ResultWriter, type ResultWriterOptions } from './result-writer.ts'

export interface ExecutorContext
  extends Pick<HeartbeatOptions, 'store' | 'storeClient' | 'signal'>,
    Pick<ResultWriterOptions, 'onChange' | 'onReleased' | 'onFailure'>,
    Pick<LeaseHolder, 'onNotStarted'> {
  /** Called when work that outlived its lease has returned or been abandoned. */
  onPermitFreed(): void
}

/** A job whose work threw is tried again after this time. */
const retryAfterErrorMs = 5_000
/** Work that continues after its job was cancelled or lost keeps its slot for this long. */
const cleanupMs = 3_000
const notIsolated: Isolation = { end(): void {} }

export class JobExecutor {
  readonly heartbeats: Heartbeats
  readonly writer: ResultWriter
  /** The number of leased jobs that have neither started nor been released. */
  startingCount = 0
  readonly #client: JobClient
  readonly #options: WorkerOptions
  readonly #context: ExecutorContext
  readonly #holder: LeaseHolder
  /** Maps each leased job to the function that makes the status poller resume polling it. */
  readonly #leased = new Map<LeasedJob, () => void>()
  readonly #usingSlot = new Set<LeasedJob>()
  /** Jobs whose `work` function has not returned. */
  readonly #working = new Set<LeasedJob>()
  #isDraining = false

  constructor(client: JobClient, options: WorkerOptions, context: ExecutorContext) {
    const { name, node } = client.options
    this.#client = client
    this.#options = options
    this.#context = context
    this.heartbeats = new Heartbeats(client, {
      ...context,
      ttlMs: options.ttlMs,
      onExpired: (leased) => this.#onExpired(leased),
    })
    this.writer = new ResultWriter({
      ...context,
      name,
      timers: node.runtime.timers,
      heartbeats: this.heartbeats,
      usingSlot: this.#usingSlot,
    })
    this.#holder = {
      client,
      writer: this.writer,
      heartbeats: this.heartbeats,
      onNotStarted: context.onNotStarted,
      onLeaseEnded: (leased) => this.#onLeaseEnded(leased),
    }
  }

  get slotsInUse(): number {
    return this.#usingSlot.size
  }

  get isIdle(): boolean {
    return this.#leased.size === 0 && this.#working.size === 0
  }

  listJobsUsingPermits(): readonly LocalHandler[] {
    return [...this.#usingSlot].filter((leased) => !leased.isEndingLease)
  }

  /** @param sentAtMs when the take was sent. */
  add(job: StoredJob, sentAtMs: number): void {
    const leased = new LeasedJob(this.#holder, job, this.#options)
    const { poller } = this.#client.internals
    this.#leased.set(leased, poller.markLeased(job.id))
    this.#usingSlot.add(leased)
    this.#working.add(leased)
    this.heartbeats.add(leased, sentAtMs)
    this.startingCount += 1
    poller.publish(leased.job)
    getHandlerScheduler(this.#client.options.node.runtime)(() => void this.#run(leased))
  }

  drain(): void {
    this.#isDraining = true
    for (const leased of this.#leased.keys()) leased.drain()
  }

  /** Starts new jobs again after `drain`. Those that were told to drain are still released, and can then be taken again. */
  resume(): void {
    this.#isDraining = false
  }

  /**
   * Stops all work and releases its jobs. A job gets its attempt refunded. A workflow run does not, because its count shows
   * that steps were interrupted.
   */
  releaseAll(reason: Error): void {
    const refund = this.#client.options.kind === 'job' ? 1 : 0
    for (const leased of [...this.#leased.keys()]) {
      release(leased, 0, leased.job.attempt - refund)
      leased.stop(reason)
    }
    this.#working.clear()
    this.#context.onChange()
  }

  close(reason: Error): void {
    this.#working.clear()
    for (const leased of [...this.#leased.keys()]) leased.abandon(reason)
    this.heartbeats.close()
  }

  async #run(leased: LeasedJob): Promise<void> {
    const { node, kind, name } = this.#client.options
    /** Without it the work does not start. */
    let isolation: Isolation | undefined
    let delayMs = 0
    try {
      const canStartAtOnce = !this.#mayHaveRun(leased) && !this.#mustStoreAttempt(leased)
      try {
        isolation = canStartAtOnce ? notIsolated : await this.#prepareAttempt(leased)
      } finally {
        if (--this.startingCount === 0) this.#context.onChange()
      }
      if (this.#isDraining || !leased.isHeld()) {
        isolation?.end()
        isolation = undefined
      }
      if (isolation !== undefined) await this.#options.work(leased)
    } catch (error) {
      if (leased.stopReason === undefined) {
        delayMs = retryAfterErrorMs
        const fields = { kind, name, id: leased.job.id, retryMs: delayMs, ...errorFields(error) }
        node.observer.event('jobInterrupted', fields)
      }
    }
    isolation?.end()
    this.#working.delete(leased)
    if (leased.hasLeaseEnded) this.#freeSlotAndPermit(leased)
    else release(leased, delayMs, leased.job.attempt - (isolation === undefined ? 1 : 0))
    this.#context.onChange()
  }

  /** With `crashesMax` a crash costs no attempt, and shows only as a journal entry. */
  #mayHaveRun({ job }: LeasedJob): boolean {
    return job.attempt > 1 || (job.entries > 0 && this.#client.options.kind === 'job')
  }

  /**
   * Whether the worker must store the attempt count before it starts the job: either the take did not count this attempt, or
   * it is the job's last.
   */
  #mustStoreAttempt({ job: { attempt }, attemptsMax = Infinity }: LeasedJob): boolean {
    return (
      attempt <= attemptsMax &&
      attempt >= Math.min(attemptsMax, this.#options.attemptsMax ?? Infinity)
    )
  }

  /**
   * Handles earlier crashes and stores the attempt count, before a retry or a last attempt.
   * @returns `undefined` if the job was released or has ended.
   */
  async #prepareAttempt(leased: LeasedJob): Promise<Isolation | undefined> {
    const { runtime } = this.#client.options.node
    const isolationMs = this.#mayHaveRun(leased) ? await this.#options.beforeRetry(leased) : 0
    if (leased.hasLeaseEnded) return undefined
    const isolation = isolationMs === 0 ? notIsolated : tryIsolate(runtime, isolationMs)
    if ('retryInMs' in isolation) {
      await leased.releaseUnstarted(isolation.retryInMs)
      return undefined
    }
    if (isolation === notIsolated && !this.#mustStoreAttempt(leased)) return isolation
    try {
      // Other jobs that may have caused the crash were just released. Their releases are stored with this write, so they lose
      // no attempt if this job crashes again.
      await leased.write({ attempt: leased.job.attempt })
    } catch (error) {
      isolation.end()
      throw error
    }
    await new Promise<void>(getHandlerScheduler(runtime))
    return isolation
  }

  #onLeaseEnded(leased: LeasedJob): void {
    this.heartbeats.remove(leased)
    this.writer.remove(leased)
    this.#leased.get(leased)?.()
    this.#leased.delete(leased)
    if (!this.#working.has(leased)) this.#usingSlot.delete(leased)
    else if (this.#usingSlot.has(leased)) this.#freeSlotLater(leased)
    this.#context.onChange()
  }

  #onExpired(leased: LeasedJob): void {
    const { node, kind, name } = this.#client.options
    this.#leased.get(leased)?.()
    node.observer.event('jobLeaseLost', { kind, name, id: leased.job.id })
    leased.expire()
    this.#freeSlotLater(leased)
  }

  #freeSlotAndPermit(leased: LeasedJob): void {
    if (this.#usingSlot.delete(leased)) this.#context.onPermitFreed()
  }

  #freeSlotLater(leased: LeasedJob): void {
    const { node, kind, name } = this.#client.options
    const { id } = leased.job
    const free = (): void => {
      if (!this.#working.has(leased) || !this.#usingSlot.has(leased)) return
      // The work may only be waiting for the store.
      if (leased.hasWrites) {
        this.#freeSlotLater(leased)
        return
      }
      this.#freeSlotAndPermit(leased)
      node.observer.event('jobHandlerAbandoned', { kind, name, id, afterMs: cleanupMs })
      this.#context.onChange()
    }
    node.runtime.timers.schedule(cleanupMs, free, { background: true })
  }
}

/** If the lease has already ended, there is nothing to release. If the server refuses even this write, the lease is left to expire. */
function release(leased: LeasedJob, inMs: number, attempt: number): void {
  leased.release(inMs, { attempt }).catch((error: Error) => {
    if (isRefusedValue(error)) leased.abandon(error)
  })
}
