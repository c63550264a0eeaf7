/**
 * Runs the jobs that one worker has leased, accounts for their concurrency slots, and collects their writes for the next
 * exchange.
 *
 * A job has a lease, a slot and a running `work` function, which normally end together. They are tracked separately because
 * work can outlive its lease, for example after a cancellation.
 */
import { isRefusedValue } from '../../../drivers/shared/batcher.ts'
import { errorFields } from '../../../errors/describe-error.ts'
import { outcomeOf } from '../../../errors.ts'
import type { JobWrite, WriteResult } from '../../../ports/jobs/job-exchange.ts'
import type { Locked } from '../../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import { getHandlerScheduler } from '../../../runtime/lifecycle/handler-scheduler.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { JobClient, WorkerOptions } from '../internal-types.ts'
import { isLocked, requestLengthMax } from '../store/isolated-batch.ts'
import { writeLength, writesMax } from '../store/store-client.ts'
import { tryIsolate } from './crash-isolation.ts'
import { type HeartbeatOptions, Heartbeats } from './heartbeats.ts'
import { LeasedJob, type LeaseHolder } from './leased-job.ts'
import type { LocalHandler } from './limits.ts'

export interface ExecutorContext
  extends Pick<HeartbeatOptions, 'store' | 'storeClient' | 'signal'> {
  /** Called when there is something to write, or a slot has become free. */
  onChange(): void
  onNotStarted(job: StoredJob): void
  /** Called when a job has been released, so that it is due now or later. */
  onReleased(): void
  /** Called when work that outlived its lease has returned or been abandoned. */
  onPermitFreed(): void
  /** Called when a write that was sent separately has failed. The next exchange includes it again. */
  onFailure(error: unknown): void
}

/** The writes of one exchange. If it gets no response, the next exchange repeats them. */
export interface OutgoingWrites {
  readonly writes: readonly JobWrite[]
  /** How many of them end a lease. */
  readonly freedSlots: number
  onResponse(results: readonly (WriteResult | Locked)[]): void
  /** Resends the writes individually, after the server has refused one of them. */
  sendSeparately(): void
}

/** A job whose work threw is tried again after this time. */
const retryAfterErrorMs = 5_000
const reconnect = { tries: 10, pauseMs: 200 } as const
/** Work that continues after its job was cancelled or lost keeps its slot for this long. */
const cleanupMs = 3_000

export class JobExecutor implements LeaseHolder {
  readonly client: JobClient
  /** The number of leased jobs that have neither started nor been released. */
  startingCount = 0
  readonly #options: WorkerOptions
  readonly #context: ExecutorContext
  readonly #heartbeats: Heartbeats
  /** Maps each leased job to the function that makes the status poller resume polling it. */
  readonly #leased = new Map<LeasedJob, () => void>()
  readonly #usingSlot = new Set<LeasedJob>()
  /** Jobs whose `work` function has not returned. */
  readonly #working = new Set<LeasedJob>()
  /** Jobs that have a write for the next exchange. */
  readonly #writing = new Set<LeasedJob>()
  /** Jobs whose write was locked or refused, and is being retried outside the exchange. */
  readonly #writingSeparately = new Set<LeasedJob>()
  #isDraining = false

  constructor(client: JobClient, options: WorkerOptions, context: ExecutorContext) {
    this.client = client
    this.#options = options
    this.#context = context
    const onExpired = (job: LeasedJob): void => this.#onExpired(job)
    this.#heartbeats = new Heartbeats(client, { ...context, ttlMs: options.ttlMs, onExpired })
  }

  get slotsInUse(): number {
    return this.#usingSlot.size
  }

  /** The work that counts against `permits`. */
  listHandlers(): readonly LocalHandler[] {
    return [...this.#usingSlot].filter((job) => !job.isEndingLease)
  }

  get isIdle(): boolean {
    return this.#leased.size === 0 && this.#working.size === 0
  }

  get hasWrites(): boolean {
    return this.#writing.size > 0
  }

  /** @param sentAtMs when the take was sent. */
  add(stored: StoredJob, sentAtMs: number): void {
    const job = new LeasedJob(this, stored, this.#options.attemptsMax)
    const { poller } = this.client.internals
    this.#leased.set(job, poller.markLeased(stored.id))
    this.#usingSlot.add(job)
    this.#working.add(job)
    this.#heartbeats.add(job, sentAtMs)
    this.startingCount += 1
    poller.publish(job.job)
    getHandlerScheduler(this.client.options.node.runtime)(() => void this.#run(job))
  }

  onWriteQueued(job: LeasedJob): void {
    if (this.#writingSeparately.has(job)) return
    this.#writing.add(job)
    this.#context.onChange()
  }

  checkExpiry(job: LeasedJob): void {
    this.#heartbeats.checkExpiry(job)
  }

  onNotStarted(job: StoredJob): void {
    this.#context.onNotStarted(job)
  }

  onLeaseEnded(job: LeasedJob): void {
    this.#heartbeats.remove(job)
    this.#leased.get(job)?.()
    this.#leased.delete(job)
    this.#writing.delete(job)
    if (!this.#working.has(job)) this.#usingSlot.delete(job)
    else if (this.#usingSlot.has(job)) this.#freeSlotLater(job)
    this.#context.onChange()
  }

  probeSoon(): void {
    this.#heartbeats.probeSoon()
  }

  collectWrites(nowMs: number): OutgoingWrites {
    const jobs: LeasedJob[] = []
    const writes: JobWrite[] = []
    const renewals: (readonly [LeasedJob, JobWrite])[] = []
    let [length, freedSlots] = [0, 0]
    for (const job of this.#writing) {
      if (writes.length + renewals.length >= writesMax - 1 || length >= requestLengthMax) break
      const write = job.nextWrite() as JobWrite
      jobs.push(job)
      writes.push(write)
      length += writeLength(write)
      const renewal = this.#heartbeats.renewalToAttach(job, write, nowMs)
      if (renewal !== undefined) renewals.push([job, renewal])
      if (write.move !== undefined && this.#usingSlot.has(job)) freedSlots += 1
    }
    return {
      writes: renewals.length === 0 ? writes : [...writes, ...renewals.map(([, write]) => write)],
      freedSlots,
      onResponse: (results) => {
        for (const [index, [job]] of renewals.entries())
          this.#heartbeats.onRenewed(job, results[writes.length + index] as WriteResult, nowMs)
        for (const [index, job] of jobs.entries()) {
          const [write, result] = [
            writes[index] as JobWrite,
            results[index] as WriteResult | Locked,
          ]
          if (isLocked(result)) void this.#writeSeparately(job, write, 'lock')
          else this.#onWritten(job, write, result)
        }
      },
      sendSeparately: () => {
        for (const [index, job] of jobs.entries())
          void this.#writeSeparately(job, writes[index] as JobWrite, 'refusal')
      },
    }
  }

  drain(): void {
    this.#isDraining = true
    for (const job of this.#leased.keys()) job.drain()
  }

  /**
   * Stops all work and releases its jobs. A job gets its attempt refunded. A workflow run does not, because its count shows
   * that steps were interrupted.
   */
  releaseAll(reason: Error): void {
    const refund = this.client.options.kind === 'job' ? 1 : 0
    for (const job of [...this.#leased.keys()]) {
      this.#release(job, 0, job.job.attempt - refund)
      job.stop(reason)
    }
    this.#working.clear()
    this.#context.onChange()
  }

  close(reason: Error): void {
    this.#working.clear()
    for (const job of [...this.#leased.keys()]) job.abandon(reason)
    this.#heartbeats.close()
  }

  #onWritten(job: LeasedJob, write: JobWrite, result: WriteResult): void {
    // Work that continues after it has ended its lease, as after a timeout, takes no slot.
    if (write.move !== undefined && result.outcome !== 'behind') this.#usingSlot.delete(job)
    if (write.move?.to === 'release') this.#context.onReleased()
    job.onWritten(result)
    // Move the job to the end of the queue, so that it cannot starve the writes of others.
    this.#writing.delete(job)
    if (job.hasWrites) this.#writing.add(job)
  }

  /** @param reason why the write failed in the exchange. */
  async #writeSeparately(
    job: LeasedJob,
    write: JobWrite,
    reason: 'lock' | 'refusal',
  ): Promise<void> {
    if (job.hasLeaseEnded) return
    this.#writing.delete(job)
    this.#writingSeparately.add(job)
    if (write.move !== undefined) this.#usingSlot.delete(job)
    const { send, sendLocked } = this.#context.storeClient.writes
    let isValueAtFault = false
    try {
      if (reason === 'refusal') await this.#requireWritable(job)
      isValueAtFault = reason === 'refusal'
      const named = { name: this.client.options.name, write }
      this.#onWritten(job, write, await (reason === 'lock' ? sendLocked(named) : send(named)))
    } catch (error) {
      if (isValueAtFault && isRefusedValue(error)) job.onValueRefused(error)
      else this.#context.onFailure(error)
      if (job.hasWrites) this.#writing.add(job)
    }
    this.#writingSeparately.delete(job)
    this.#context.onChange()
  }

  /**
   * Sends a renewal to distinguish a refused value from a server that currently refuses every write. It retries, because a
   * server may disconnect when it refuses a value.
   */
  async #requireWritable(job: LeasedJob, triesLeft: number = reconnect.tries): Promise<void> {
    const { node, name } = this.client.options
    try {
      await this.#context.storeClient.writes.send({
        name,
        write: this.#heartbeats.buildRenewal(job),
      })
    } catch (error) {
      if (triesLeft === 1 || outcomeOf(error) === 'invalid') throw error
      await sleep(node.runtime.timers, reconnect.pauseMs)
      await this.#requireWritable(job, triesLeft - 1)
    }
  }

  #onExpired(job: LeasedJob): void {
    const { node, kind, name } = this.client.options
    this.#leased.get(job)?.()
    node.observer.event('jobLeaseLost', { kind, name, id: job.job.id })
    job.expire()
    this.#freeSlotLater(job)
  }

  #freeSlotAndPermit(job: LeasedJob): void {
    if (this.#usingSlot.delete(job)) this.#context.onPermitFreed()
  }

  #freeSlotLater(job: LeasedJob): void {
    const { node, kind, name } = this.client.options
    const free = (): void => {
      if (!this.#working.has(job) || !this.#usingSlot.has(job)) return
      // The work may only be waiting for the store.
      if (job.hasWrites) {
        this.#freeSlotLater(job)
        return
      }
      this.#freeSlotAndPermit(job)
      node.observer.event('jobHandlerAbandoned', { kind, name, id: job.job.id, afterMs: cleanupMs })
      this.#context.onChange()
    }
    node.runtime.timers.schedule(cleanupMs, free, { background: true })
  }

  async #run(job: LeasedJob): Promise<void> {
    const { node, kind, name } = this.client.options
    const { id } = job.job
    /** From crash isolation, and unrelated to the option `permits`. Without it the work does not start. */
    let permit: { end(): void } | undefined
    let delayMs = 0
    try {
      const canStartAtOnce = !this.#mayHaveRun(job) && !this.#mustStoreAttempt(job)
      try {
        permit = canStartAtOnce ? notIsolated : await this.#prepareAttempt(job)
      } finally {
        if (--this.startingCount === 0) this.#context.onChange()
      }
      if (this.#isDraining || !job.isHeld()) {
        permit?.end()
        permit = undefined
      }
      if (permit !== undefined) await this.#options.work(job)
    } catch (error) {
      if (job.stopReason === undefined) {
        delayMs = retryAfterErrorMs
        const fields = { kind, name, id, retryMs: delayMs, ...errorFields(error) }
        node.observer.event('jobInterrupted', fields)
      }
    }
    permit?.end()
    this.#working.delete(job)
    if (job.hasLeaseEnded) this.#freeSlotAndPermit(job)
    else this.#release(job, delayMs, job.job.attempt - (permit === undefined ? 1 : 0))
    this.#context.onChange()
  }

  /** A crash that cost no attempt shows only as a journal entry. */
  #mayHaveRun({ job }: LeasedJob): boolean {
    return job.attempt > 1 || (job.entries > 0 && this.client.options.kind === 'job')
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
   * @returns a permit to end after the work, or `undefined` if the job was released or has ended.
   */
  async #prepareAttempt(job: LeasedJob): Promise<{ end(): void } | undefined> {
    const { runtime } = this.client.options.node
    const isolationMs = this.#mayHaveRun(job) ? await this.#options.beforeRetry(job) : 0
    if (job.hasLeaseEnded) return undefined
    const permit = isolationMs === 0 ? notIsolated : tryIsolate(runtime, isolationMs)
    if ('retryInMs' in permit) {
      await job.releaseUnstarted(permit.retryInMs)
      return undefined
    }
    if (permit === notIsolated && !this.#mustStoreAttempt(job)) return permit
    try {
      // The releases of deferred suspects are stored with this write, so they lose no attempt if this job crashes.
      await job.write({ attempt: job.job.attempt })
    } catch (error) {
      permit.end()
      throw error
    }
    await new Promise<void>(getHandlerScheduler(runtime))
    return permit
  }

  #release(job: LeasedJob, inMs: number, attempt: number): void {
    // If the lease has already ended, there is nothing to release. If the server refuses even this write, the lease is left to
    // expire.
    job.release(inMs, { attempt }).catch((error: Error) => {
      if (isRefusedValue(error)) job.abandon(error)
    })
  }
}

const notIsolated = { end(): void {} }
