/**
 * Runs the jobs that one worker has leased, and accounts for their concurrency slots.
 *
 * A job has a lease, a slot and a running `work` function, which normally end together. They are tracked separately because
 * work can outlive its lease, for example after a cancellation.
 *
 * `add` takes a job through these stages, and most jobs skip the second:
 * 1. It is leased and has a slot, and counts in `startingCount`.
 * 2. `#prepareAttempt` records an earlier crash, isolates a job that may cause another, takes the quotas and stores the attempt count.
 *    Any of these may release the job instead.
 * 3. `work` runs, and normally ends the lease itself. Otherwise `#run` releases the job, and refunds the attempt if `work` never started.
 */

import { errorFields } from '../../../../core/errors/describe-error.ts'
import { CancelledError } from '../../../../core/errors/errors.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { isRefusedValue } from '../../../../core/primitives/calls/batcher.ts'
import {
  getHandlerScheduler,
  type HandlerScheduler,
} from '../../../../core/runtime/lifecycle/handler-scheduler.ts'
import type { Failure, JobClient, JobQuotas, WorkerOptions } from '../internal-types.ts'
import type { QuotaAdmission } from '../quotas/admission.ts'
import type { Turn } from '../quotas/group-queue.ts'
import { type Isolation, tryIsolate } from './crash-isolation.ts'
import { type HeartbeatOptions, Heartbeats } from './heartbeats.ts'
import { LeasedJob, type LeaseHolder } from './leased-job.ts'
import type { LocalHandler } from './limits.ts'
import { ResultWriter, type ResultWriterOptions } from './result-writer.ts'

export interface ExecutorContext
  extends Pick<HeartbeatOptions, 'store' | 'storeClient' | 'signal'>,
    Pick<ResultWriterOptions, 'onChange' | 'onReleased' | 'onFailure'>,
    Pick<LeaseHolder, 'onNotStarted' | 'onDeferred'> {
  readonly quotas: QuotaAdmission | undefined
  /** Called when work that outlived its lease has returned or been abandoned. */
  onPermitFreed(): void
}

/** A job whose work threw is tried again after this time. */
const retryAfterErrorMs = 5_000
/** Work that continues after its job was cancelled or lost keeps its slot for this long. */
const cleanupMs = 3_000
const notIsolated: Isolation = { end(): void {} }
/** Quotas that were taken longer ago are taken again. Otherwise a stall of the job store would be followed by a burst. */
const admissionValidMs = 1_000

/** What a leased job needs on its way to `work`. */
interface Start {
  readonly leased: LeasedJob
  /** The take has counted no attempt. */
  readonly isUncounted: boolean
  /** Set if the name has quotas. */
  turn: Turn | undefined
  failure?: Failure | undefined
}

export class JobExecutor {
  readonly heartbeats: Heartbeats
  readonly writer: ResultWriter
  /** The number of leased jobs that have neither started nor been released. */
  startingCount = 0
  readonly #client: JobClient
  readonly #options: WorkerOptions
  readonly #context: ExecutorContext
  readonly #holder: LeaseHolder
  readonly #schedule: HandlerScheduler
  /** Maps each leased job to the function that makes the status poller resume polling it. */
  readonly #leased = new Map<LeasedJob, () => void>()
  readonly #usingSlot = new Set<LeasedJob>()
  /** Jobs whose `work` function has not returned. */
  readonly #working = new Set<LeasedJob>()
  /** With quotas: each group's last attempt count in flight. A job that need not store its own would overtake that job. */
  readonly #attemptWrites = new Map<string, Promise<unknown>>()
  #isDraining = false

  constructor(client: JobClient, options: WorkerOptions, context: ExecutorContext) {
    const { name, node } = client.options
    this.#client = client
    this.#options = options
    this.#context = context
    this.#schedule = getHandlerScheduler(node.runtime)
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
      onDeferred: context.onDeferred,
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
  add(job: StoredJob, sentAtMs: number, isUncounted: boolean): LeasedJob {
    const leased = new LeasedJob(this.#holder, job, this.#options)
    const { poller } = this.#client.internals
    this.#leased.set(leased, poller.markLeased(job.id))
    this.#usingSlot.add(leased)
    this.#working.add(leased)
    this.heartbeats.add(leased, sentAtMs)
    this.startingCount += 1
    const start = { leased, isUncounted, turn: this.#context.quotas?.enqueue(leased) }
    const run = (): void => void this.#run(start)
    if (start.turn === undefined) poller.publish(leased.job)
    // An earlier crash is recorded before the quotas are asked, because a release would overwrite its trace.
    if (start.turn === undefined || this.#mayHaveRun(leased)) this.#schedule(run)
    else this.#decide(start, start.turn, run)
    return leased
  }

  /** Releases a leased job for which the worker has no slot, without running it or counting its attempt. */
  giveBack(job: StoredJob, sentAtMs: number): void {
    this.add(job, sentAtMs, false).stop(new CancelledError('the worker has no free slot'))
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

  async #run(start: Start): Promise<void> {
    const { leased } = start
    const { node, kind, name } = this.#client.options
    /** Without it the work does not start. */
    let isolation: Isolation | undefined
    let delayMs = 0
    try {
      try {
        isolation = this.#canStartAtOnce(start) ? notIsolated : await this.#prepareAttempt(start)
      } finally {
        start.turn?.queue.remove(start.turn)
        this.startingCount -= 1
        if (this.startingCount === 0) this.#context.onChange()
      }
      if (this.#isDraining || !leased.isHeld()) {
        isolation?.end()
        isolation = undefined
      }
      if (isolation !== undefined) {
        if (start.turn !== undefined) {
          this.#client.internals.poller.publish(leased.job)
          leased.refundQuota = this.#context.quotas?.refunderOf(start.turn)
        }
        await this.#options.work(leased, start.failure)
      }
    } catch (error) {
      if (leased.stopReason === undefined) {
        delayMs = retryAfterErrorMs
        const fields = { kind, name, id: leased.job.id, retryMs: delayMs, ...errorFields(error) }
        node.observer.event('jobInterrupted', fields)
      }
    }
    isolation?.end()
    if (isolation === undefined && start.turn) this.#context.quotas?.refundAll(start.turn)
    this.#working.delete(leased)
    if (leased.hasLeaseEnded) this.#freeSlotAndPermit(leased)
    else release(leased, delayMs, leased.job.attempt - (isolation === undefined ? 1 : 0))
    this.#context.onChange()
  }

  #canStartAtOnce(start: Start): boolean {
    const { leased, turn } = start
    if (this.#mayHaveRun(leased) || this.#mustStoreAttempt(start)) return false
    if (turn === undefined) return true
    return turn.state === 'admitted' && !this.#attemptWrites.has(leased.job.group)
  }

  /** With `crashesMax` a crash costs no attempt, and shows only as a journal entry. */
  #mayHaveRun({ job }: LeasedJob): boolean {
    return job.attempt > 1 || (job.entries > 0 && this.#client.options.kind === 'job')
  }

  /**
   * Whether the worker must store the attempt count before it starts the job: either the take did not count this attempt, or
   * it is the job's last.
   */
  #mustStoreAttempt({ leased, isUncounted }: Start): boolean {
    const { job, attemptsMax = Infinity } = leased
    if (job.attempt > attemptsMax) return false
    return (
      isUncounted || job.attempt >= Math.min(attemptsMax, this.#options.attemptsMax ?? Infinity)
    )
  }

  /**
   * Handles earlier crashes, takes the quotas, and stores the attempt count if the take has not.
   * @returns `undefined` if the job was released or has ended.
   */
  async #prepareAttempt(start: Start): Promise<Isolation | undefined> {
    const { leased } = start
    const { runtime } = this.#client.options.node
    const isolationMs = this.#mayHaveRun(leased) ? await this.#options.beforeRetry(leased) : 0
    if (leased.hasLeaseEnded) return undefined
    const isolation = isolationMs === 0 ? notIsolated : tryIsolate(runtime, isolationMs)
    if ('retryInMs' in isolation) {
      await leased.releaseUnstarted(isolation.retryInMs)
      return undefined
    }
    const mustStore = isolation !== notIsolated || this.#mustStoreAttempt(start)
    if (!mustStore && start.turn === undefined) return isolation
    let isReady = false
    try {
      if (start.turn === undefined) await this.#storeAttempt(leased)
      else if (!(await this.#admit(start, start.turn, mustStore))) return undefined
      isReady = true
      return isolation
    } finally {
      if (!isReady) isolation.end()
    }
  }

  /**
   * Other jobs that may have caused a crash were just released. Their releases are stored with this write, so they lose no
   * attempt if this job crashes again.
   */
  async #storeAttempt(leased: LeasedJob): Promise<void> {
    await leased.write({ attempt: leased.job.attempt })
    await new Promise<void>(this.#schedule)
  }

  /** Takes the quotas, and only then stores the attempt count. @returns whether the job may start. */
  async #admit(start: Start, turn: Turn, mustStore: boolean): Promise<boolean> {
    const { leased } = start
    const { group } = leased.job
    const { clock } = this.#client.options.node.runtime
    if (!(await this.#awaitDecision(start, turn))) return false
    const earlierWrite = this.#attemptWrites.get(group)
    if (!mustStore && earlierWrite === undefined) return true
    const admittedAtMs = clock.monotonicMs()
    if (mustStore) {
      const write = this.#storeAttempt(leased)
      this.#attemptWrites.set(group, write)
      try {
        await write
      } finally {
        if (this.#attemptWrites.get(group) === write) this.#attemptWrites.delete(group)
      }
    } else {
      await Promise.allSettled([earlierWrite])
      await new Promise<void>(this.#schedule)
    }
    // See `admissionValidMs`.
    if (clock.monotonicMs() - admittedAtMs <= admissionValidMs) return true
    start.turn = (this.#context.quotas as QuotaAdmission).enqueue(leased)
    return this.#awaitDecision(start, start.turn)
  }

  /** Releases the job if it is over a quota. @returns whether it is admitted. */
  async #awaitDecision(start: Start, turn: Turn): Promise<boolean> {
    if (turn.state === 'queued') await new Promise<void>((next) => this.#decide(start, turn, next))
    if (turn.state === 'refused') await start.leased.defer()
    return turn.state === 'admitted'
  }

  /** Reads the job's quotas, and schedules `next` once its turn is decided. Promises would cost an ample quota much of its rate. */
  #decide(start: Start, turn: Turn, next: () => void): void {
    const decide = (quotas: JobQuotas | undefined): void => {
      start.failure = quotas?.failure
      turn.queue.decide(turn, quotas?.limits ?? [], () => this.#schedule(next))
    }
    const quotas = turn.state === 'queued' ? this.#options.quotasOf?.(start.leased) : undefined
    if (quotas instanceof Promise) void quotas.then(decide)
    else decide(quotas)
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
