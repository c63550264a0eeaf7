/**
 * One leased job and its queue of writes.
 *
 * `write`, `release` and `end` append to the queue. The worker collects one write at a time with `nextWrite`, and reports its
 * result to `onWritten`. The lease ends when the store applies a release or an end, or rejects the lease.
 *
 * Stopping is separate: `stop` tells the handler to give up, but writes continue until the lease ends.
 */
import { errorFields } from '../../../errors/describe-error.ts'
import { CancelledError, LeaseLostError } from '../../../errors.ts'
import type { JobWrite, WriteResult } from '../../../ports/jobs/job-exchange.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import { markFailure } from '../../schedules/failures.ts'
import type { Claim, ClaimWrite, ClaimWriteResult, JobCore } from '../core-contract.ts'
import { retainMsOf } from '../options.ts'
import { requestLengthMax } from '../store/lock-waits.ts'
import { lengthOfWrite } from '../store/store-client.ts'
import { type JobMeta, metaOf, type StoredEnd } from '../values.ts'
import { attemptOfTaken, ownAttemptsMax, storedAttempt } from './attempt-count.ts'
import { receiptOf } from './lease-names.ts'

interface Pending {
  readonly write: ClaimWrite & Pick<JobWrite, 'move'>
  /** Set if this was part of a merged write that the server refused. */
  isSuspect?: true
  resolve(written: ClaimWriteResult): void
  reject(error: unknown): void
}

export interface LeaseHolder {
  readonly core: JobCore
  onWriteQueued(job: LeasedJob): void
  /** Stops the job if its lease has run out. */
  checkExpiry(job: LeasedJob): void
  onNotStarted(job: StoredJob): void
  /** Called once, when the job is released, ended or lost. */
  onLeaseEnded(job: LeasedJob): void
}

export class LeasedJob implements Claim {
  job: StoredJob
  readonly attemptsMax: number | undefined
  stopped: Error | undefined
  isDraining = false
  entries: number
  isGone = false
  /** This write is resent unchanged until the store responds. Its receipt makes that idempotent. */
  #sent: { readonly write: JobWrite; readonly parts: readonly Pending[] } | undefined
  #pending: Pending[] = []
  #meta: JobMeta | undefined
  #serial = 0
  #retainMinMs = 0
  /**
   * The journal's length as a heartbeat reported it. It may include the write in flight, so it is used only after that write's
   * response.
   */
  #entriesByHeartbeat = 0
  #progress: string | undefined
  #abort: AbortController | undefined
  #listener: (() => void) | undefined
  readonly #holder: LeaseHolder
  readonly #ownAttemptsMax: number | undefined

  /** @param attemptsMax the worker's limit, which the job's own overrides. */
  constructor(holder: LeaseHolder, job: StoredJob, attemptsMax: number | undefined) {
    const own = ownAttemptsMax(job)
    const attempt = attemptOfTaken(job.attempt, own)
    this.#holder = holder
    this.#ownAttemptsMax = own
    this.attemptsMax = own ?? attemptsMax
    this.job = attempt === job.attempt ? job : { ...job, attempt }
    this.entries = job.entries
    this.#progress = job.progress
  }

  /** Parsed on first use, so that corrupt metadata fails only this job and not the worker. */
  get meta(): JobMeta {
    this.#meta ??= metaOf(this.job.meta)
    return this.#meta
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.stopped !== undefined) this.#abort.abort(this.stopped)
    }
    return this.#abort.signal
  }

  isHeld(): boolean {
    this.#holder.checkExpiry(this)
    return this.stopped === undefined
  }

  onChange(listener: (() => void) | undefined): void {
    this.#listener = listener
  }

  write(write: Pending['write']): Promise<ClaimWriteResult> {
    return new Promise((resolve, reject) => {
      if (this.isGone) return reject(this.stopped ?? this.#lostError('it has been given back'))
      this.#pending.push({ write, resolve, reject })
      this.#holder.onWriteQueued(this)
    })
  }

  release(inMs: number, write?: ClaimWrite, requeue?: boolean): Promise<ClaimWriteResult> {
    const move = { to: 'release', inMs: Math.max(0, Math.ceil(inMs)), requeue } as const
    return this.write({ move, ...write })
  }

  refundAttempt(): void {
    this.job = { ...this.job, attempt: this.job.attempt - 1 }
  }

  async putBack(inMs: number, requeue?: boolean): Promise<void> {
    this.#holder.onNotStarted(this.job)
    await this.release(inMs, { attempt: this.job.attempt - 1 }, requeue)
  }

  async end(end: StoredEnd, write?: ClaimWrite, retainMinMs = 0): Promise<ClaimWriteResult> {
    const { options, internals } = this.#holder.core
    const { status, result } = end
    this.#retainMinMs = retainMinMs
    const inMs = Math.max(retainMinMs, retainMsOf(options, status))
    const move = { to: 'end', inMs, status, result } as const
    const written = await this.write(write === undefined ? { move } : { move, ...write })
    if (written.outcome === 'applied' && this.meta.parent !== undefined) {
      await internals.report({ ...this.job, ...end })
    }
    return written
  }

  /**
   * Tells the handler to stop. The first reason wins. Writes are still sent, because only the store knows whether the lease is
   * lost.
   */
  stop(reason: Error): void {
    if (this.stopped !== undefined) return
    this.stopped = reason
    this.#abort?.abort(reason)
    this.#listener?.()
  }

  expire(): void {
    this.stop(this.#lostError('the worker missed its heartbeat or lost its connection'))
  }

  drain(): void {
    this.isDraining = true
    this.#listener?.()
  }

  /** Gives up the lease locally, and rejects all pending and future writes. */
  abandon(reason: Error): void {
    const parts = [...(this.#sent?.parts ?? []), ...this.#pending]
    this.#leave()
    this.stop(reason)
    for (const { reject } of parts) reject(this.stopped)
  }

  get hasWrites(): boolean {
    return this.#sent !== undefined || this.#pending.length > 0
  }

  /** Returns the write to send next. Unconditional writes are merged, so that a thousand parallel steps need few round trips. */
  nextWrite(): JobWrite | undefined {
    if (this.#sent !== undefined || this.#pending.length === 0) return this.#sent?.write
    const parts = this.#pending.splice(0, mergeable(this.#pending))
    const { id, lease } = this.job
    const writes = parts.map(({ write }) => write)
    const { seen, clears, keepsLater, entries, output, tags, progress, attempt, status, move } =
      writes.reduce(merged)
    this.#serial += 1
    const receipt = receiptOf(lease, this.#serial)
    const write = {
      id,
      lease,
      receipt,
      seen,
      clears,
      keepsLater,
      entries,
      output,
      tags,
      progress,
      attempt:
        attempt === undefined && move === undefined ? undefined : this.#storedAttempt(attempt),
      status,
      move,
    }
    this.#sent = { write, parts }
    return this.#sent.write
  }

  #storedAttempt(attempt: number | undefined): number | undefined {
    const own = this.#ownAttemptsMax
    return own === undefined ? attempt : storedAttempt(attempt ?? this.job.attempt, own)
  }

  /** Handles the store's result for the write from `nextWrite`. */
  onWritten(result: WriteResult): void {
    if (this.#sent === undefined) return
    if (result.outcome === 'absent' || result.outcome === 'refused') {
      this.abandon(this.#refusal(result))
      return
    }
    const { write, parts } = this.#sent
    const outcome = result.outcome === 'behind' ? 'behind' : 'applied'
    const before = this.entries
    this.#sent = undefined
    this.entries = write.clears
      ? result.entries
      : Math.max(result.entries, this.#entriesByHeartbeat)
    if (outcome === 'applied') this.#applied(write, result.status)
    let later = write.entries?.length ?? 0
    for (const part of parts) {
      later -= part.write.entries?.length ?? 0
      part.resolve({ outcome, entries: result.entries - later })
    }
    if (this.entries !== before && !this.isGone) this.#listener?.()
  }

  /**
   * Handles the server's refusal of a value in the write from `nextWrite`. Merged writes are resent one by one to find the
   * cause.
   */
  onValueRefused(error: unknown): void {
    const parts = this.#sent?.parts ?? []
    this.#sent = undefined
    if (parts.length > 1) {
      this.#pending.unshift(...parts.map((part) => ({ ...part, isSuspect: true as const })))
      return
    }
    const { node, kind, name } = this.#holder.core.options
    for (const { reject } of parts) {
      node.observer.event('jobWriteRefused', { kind, name, id: this.job.id, ...errorFields(error) })
      reject(error)
    }
  }

  /** @returns whether the lease is still held. */
  onHeartbeat(result: WriteResult): boolean {
    if (this.isGone) return false
    if (result.outcome === 'absent' || result.outcome === 'refused') {
      // The write in flight may itself have ended the lease, in which case its result decides.
      if (this.#sent?.write.move === undefined) this.abandon(this.#refusal(result))
      return false
    }
    this.#entriesByHeartbeat = Math.max(this.#entriesByHeartbeat, result.entries)
    if (this.#sent === undefined && result.entries > this.entries) {
      this.entries = result.entries
      this.#listener?.()
    }
    return true
  }

  #applied({ progress, move }: JobWrite, status: StoredJob['status']): void {
    const { options, internals } = this.#holder.core
    const { id, attempt } = this.job
    this.#progress = progress ?? this.#progress
    const result = move?.to === 'end' ? move.result : undefined
    internals.waiters.publish({ id, status, attempt, progress: this.#progress, result })
    if (move === undefined) return
    if (move.to === 'end') {
      options.node.observer.count(`${options.kind}sEnded`, { name: options.name, status })
      internals.retention.trimSoon(move.status, this.#retainMinMs)
      internals.recorder.count(options.name, move.status)
      if (move.status === 'failed') markFailure(options, id, move.inMs)
    }
    const late = this.#pending
    this.#leave()
    for (const { reject } of late) reject(this.stopped ?? this.#lostError('it has been given back'))
  }

  #leave(): void {
    this.#sent = undefined
    this.#pending = []
    if (this.isGone) return
    this.isGone = true
    this.#holder.onLeaseEnded(this)
  }

  #refusal(written: WriteResult): Error {
    const { subject, options } = this.#holder.core
    const { id } = this.job
    // Without retention, a cancelled job is gone at once.
    const isInstant = options.retainMs === 0 && this.stopped === undefined
    if (written.outcome === 'absent' ? isInstant : written.status === 'cancelled') {
      return new CancelledError(`"${id}" of ${subject} was cancelled`, { details: { id } })
    }
    if (this.stopped === undefined)
      options.node.observer.event('jobLeaseLost', { kind: options.kind, name: options.name, id })
    return this.#lostError(
      written.outcome === 'absent' ? 'it is no longer stored' : 'another worker may have it',
    )
  }

  #lostError(why: string): LeaseLostError {
    return new LeaseLostError(
      `lost the lease on "${this.job.id}" of ${this.#holder.core.subject}: ${why}`,
    )
  }
}

/** Counts the writes at the head of the queue that can be merged into one. */
function mergeable(pending: readonly Pending[]): number {
  let length = 0
  for (const [index, { write, isSuspect }] of pending.entries()) {
    const isPlain =
      !isSuspect &&
      write.seen === undefined &&
      !write.clears &&
      write.output === undefined &&
      write.tags === undefined &&
      write.entries?.[0]?.key === undefined
    if (!isPlain || length >= requestLengthMax) return Math.max(1, index)
    if (write.move !== undefined) return index + 1
    length += lengthOfWrite(write)
  }
  return pending.length
}

function merged(first: Pending['write'], second: Pending['write']): Pending['write'] {
  return {
    entries: (first.entries ?? []).concat(second.entries ?? []),
    progress: second.progress ?? first.progress,
    attempt: second.attempt ?? first.attempt,
    status: second.status ?? first.status,
    move: second.move,
  }
}
