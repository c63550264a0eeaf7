/**
 * The jobs that one worker has leased: their slots, their start, and what they have to write next.
 */
import { isRefusedValue } from '../../../drivers/shared/batcher.ts'
import { errorFields } from '../../../errors/describe-error.ts'
import { outcomeOf } from '../../../errors.ts'
import { handlerTurnsOf } from '../../../messaging/dispatch/handler-turns.ts'
import type { JobWrite, WriteResult } from '../../../ports/jobs/job-exchange.ts'
import type { Locked } from '../../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { JobCore, WorkerOptions } from '../core-contract.ts'
import { isLocked, requestLengthMax } from '../store/lock-waits.ts'
import { lengthOfWrite, writesMax } from '../store/store-client.ts'
import { isolationTurn } from './crash-isolation.ts'
import { type HeartbeatOptions, Heartbeats } from './heartbeats.ts'
import { LeasedJob, type LeaseHolder } from './leased-job.ts'

export interface WorkerContext extends Pick<HeartbeatOptions, 'store' | 'client' | 'signal'> {
  /** There is something to write, or a slot is free. */
  onChange(): void
  onNotStarted(job: StoredJob): void
  /** A job has been given back, so it is due or will be. */
  onReleased(): void
  /** A write that was sent apart has failed, and is in the next exchange again. */
  onFailure(error: unknown): void
}

/** The writes of one exchange. Without a response, the next exchange has them again. */
export interface OutgoingWrites {
  readonly writes: readonly JobWrite[]
  /** How many of them end a lease. */
  readonly freedSlots: number
  onResponse(results: readonly (WriteResult | Locked)[]): void
  /** The server has refused one of them. */
  sendSeparately(): void
}

/** A job whose work threw is tried again after this time. */
const faultDelayMs = 5_000
const reconnect = { tries: 10, pauseMs: 200 } as const
/** Work that goes on after its job was cancelled or lost keeps its slot for this long. */
const cleanupMs = 3_000

export class LeasedJobs implements LeaseHolder {
  readonly core: JobCore
  /** Those that have neither started nor been given back. */
  starting = 0
  readonly #options: WorkerOptions
  readonly #context: WorkerContext
  readonly #heartbeats: Heartbeats
  /** With what tells this process's waiters that they must read the job themselves again. */
  readonly #leased = new Map<LeasedJob, () => void>()
  readonly #usingSlot = new Set<LeasedJob>()
  /** Those whose work has not returned. */
  readonly #working = new Set<LeasedJob>()
  /** Those with a write for the shared exchange. */
  readonly #writing = new Set<LeasedJob>()
  /** Those whose write was locked or refused, and is in flight apart from the others. */
  readonly #writingSeparately = new Set<LeasedJob>()
  #isDraining = false

  constructor(core: JobCore, options: WorkerOptions, context: WorkerContext) {
    this.core = core
    this.#options = options
    this.#context = context
    const onExpired = (job: LeasedJob): void => this.#onExpired(job)
    this.#heartbeats = new Heartbeats(core, { ...context, ttlMs: options.ttlMs, onExpired })
  }

  get slotsInUse(): number {
    return this.#usingSlot.size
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
    const { waiters } = this.core.internals
    this.#leased.set(job, waiters.hold(stored.id))
    this.#usingSlot.add(job)
    this.#working.add(job)
    this.#heartbeats.add(job, sentAtMs)
    this.starting += 1
    waiters.publish(job.job)
    handlerTurnsOf(this.core.options.node.runtime)(() => void this.#run(job))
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

  outgoing(nowMs: number): OutgoingWrites {
    const jobs: LeasedJob[] = []
    const writes: JobWrite[] = []
    const renewals: (readonly [LeasedJob, JobWrite])[] = []
    let [length, freedSlots] = [0, 0]
    for (const job of this.#writing) {
      if (writes.length + renewals.length >= writesMax - 1 || length >= requestLengthMax) break
      const write = job.nextWrite() as JobWrite
      jobs.push(job)
      writes.push(write)
      length += lengthOfWrite(write)
      const renewal = this.#heartbeats.renewalFor(job, write, nowMs)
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

  /** Stops all work, and gives its jobs back without counting the attempt. A workflow's count says that steps were interrupted. */
  releaseAll(reason: Error): void {
    const refund = this.core.options.kind === 'job' ? 1 : 0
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
    // Work that goes on after it has ended its lease, as after a timeout, takes no slot.
    if (write.move !== undefined && result.outcome !== 'behind') this.#usingSlot.delete(job)
    if (write.move?.to === 'release') this.#context.onReleased()
    job.onWritten(result)
    // To the end of the queue, so that no job keeps the others from writing.
    this.#writing.delete(job)
    if (job.hasWrites) this.#writing.add(job)
  }

  /** @param reason what the shared exchange has met. */
  async #writeSeparately(
    job: LeasedJob,
    write: JobWrite,
    reason: 'lock' | 'refusal',
  ): Promise<void> {
    if (job.isGone) return
    this.#writing.delete(job)
    this.#writingSeparately.add(job)
    if (write.move !== undefined) this.#usingSlot.delete(job)
    const { send, sendLocked } = this.#context.client.writes
    let isValueAtFault = false
    try {
      if (reason === 'refusal') await this.#requireWritable(job)
      isValueAtFault = reason === 'refusal'
      const named = { name: this.core.options.name, write }
      this.#onWritten(job, write, await (reason === 'lock' ? sendLocked(named) : send(named)))
    } catch (error) {
      if (isValueAtFault && isRefusedValue(error)) job.onValueRefused(error)
      else this.#context.onFailure(error)
      if (job.hasWrites) this.#writing.add(job)
    }
    this.#writingSeparately.delete(job)
    this.#context.onChange()
  }

  /** A server that refuses even a renewal refuses every write, perhaps only for now. One may also disconnect with its refusal. */
  async #requireWritable(job: LeasedJob, triesLeft: number = reconnect.tries): Promise<void> {
    const { node, name } = this.core.options
    try {
      await this.#context.client.writes.send({ name, write: this.#heartbeats.renewalOf(job) })
    } catch (error) {
      if (triesLeft === 1 || outcomeOf(error) === 'invalid') throw error
      await sleep(node.runtime.timers, reconnect.pauseMs)
      await this.#requireWritable(job, triesLeft - 1)
    }
  }

  #onExpired(job: LeasedJob): void {
    const { node, kind, name } = this.core.options
    this.#leased.get(job)?.()
    node.observer.event('jobLeaseLost', { kind, name, id: job.job.id })
    job.expire()
    this.#freeSlotLater(job)
  }

  #freeSlotLater(job: LeasedJob): void {
    const { node, kind, name } = this.core.options
    const free = (): void => {
      if (!this.#working.has(job) || !this.#usingSlot.has(job)) return
      // It may be the store that it waits for.
      if (job.hasWrites) {
        this.#freeSlotLater(job)
        return
      }
      this.#usingSlot.delete(job)
      node.observer.event('jobHandlerAbandoned', { kind, name, id: job.job.id, afterMs: cleanupMs })
      this.#context.onChange()
    }
    node.runtime.timers.schedule(cleanupMs, free, { background: true })
  }

  async #run(job: LeasedJob): Promise<void> {
    const { node, kind, name } = this.core.options
    const { id } = job.job
    let started: { end(): void } | undefined
    let delayMs = 0
    try {
      const isOrdinary = !this.#mayHaveRun(job) && !this.#mustConfirm(job)
      try {
        started = isOrdinary ? notIsolated : await this.#prepare(job)
      } finally {
        if (--this.starting === 0) this.#context.onChange()
      }
      if (this.#isDraining || !job.isHeld()) {
        started?.end()
        started = undefined
      }
      if (started !== undefined) await this.#options.work(job)
    } catch (error) {
      if (job.stopped === undefined) {
        delayMs = faultDelayMs
        const fields = { kind, name, id, retryMs: delayMs, ...errorFields(error) }
        node.observer.event('jobInterrupted', fields)
      }
    }
    started?.end()
    this.#working.delete(job)
    if (job.isGone) this.#usingSlot.delete(job)
    else this.#release(job, delayMs, job.job.attempt - (started === undefined ? 1 : 0))
    this.#context.onChange()
  }

  /** A job's crash that cost no attempt has left an entry. */
  #mayHaveRun({ job }: LeasedJob): boolean {
    return job.attempt > 1 || (job.entries > 0 && this.core.options.kind === 'job')
  }

  /** Whether the attempt counts only by a write of the worker: the take has not counted it, or it is the job's last. */
  #mustConfirm({ job: { attempt }, attemptsMax = Infinity }: LeasedJob): boolean {
    return (
      attempt <= attemptsMax &&
      attempt >= Math.min(attemptsMax, this.#options.attemptsMax ?? Infinity)
    )
  }

  /** Before a retry or a last attempt. @returns what to call after the work, or `undefined` if the job was put back or has ended. */
  async #prepare(job: LeasedJob): Promise<{ end(): void } | undefined> {
    const { runtime } = this.core.options.node
    const isolationMs = this.#mayHaveRun(job) ? await this.#options.beforeRetry(job) : 0
    if (job.isGone) return undefined
    const turn = isolationMs === 0 ? notIsolated : isolationTurn(runtime, isolationMs)
    if ('retryInMs' in turn) {
      await job.putBack(turn.retryInMs)
      return undefined
    }
    if (turn === notIsolated && !this.#mustConfirm(job)) return turn
    try {
      // The jobs that were put back are stored with this write, so a crash of this one costs them nothing.
      await job.write({ attempt: job.job.attempt })
    } catch (error) {
      turn.end()
      throw error
    }
    await new Promise<void>(handlerTurnsOf(runtime))
    return turn
  }

  #release(job: LeasedJob, inMs: number, attempt: number): void {
    // If the lease has ended or was lost, there is nothing to give back. If the server refuses even this, the lease must expire.
    job.release(inMs, { attempt }).catch((error: Error) => {
      if (isRefusedValue(error)) job.abandon(error)
    })
  }
}

const notIsolated = { end(): void {} }
