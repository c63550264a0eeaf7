/**
 * One leased job and its queue of writes.
 *
 * `write`, `release` and `end` append to the queue. The `ResultWriter` collects one write at a time with `nextWrite`, and reports its
 * result to `onWritten`. The lease ends when the store applies a release or an end, or rejects the lease.
 *
 * Stopping is separate: `stop` tells the handler to give up, but writes continue until the lease ends.
 */
import { errorFields } from '../../../../core/errors/describe-error.ts'
import { CancelledError, LeaseLostError } from '../../../../core/errors/errors.ts'
import type { JobWrite, WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type {
  Claim,
  ClaimWrite,
  ClaimWriteResult,
  JobClient,
  WorkerOptions,
} from '../internal-types.ts'
import { resolveRetainMs } from '../options.ts'
import { requestLengthMax } from '../store/isolated-batch.ts'
import { writeLength } from '../store/store-client.ts'
import { type JobMeta, parseMeta, type StoredEnd } from '../values.ts'
import {
  decodeTakenAttempt,
  encodeAttempt,
  formatDeferral,
  formatReceipt,
  parseDeferral,
  readJobAttemptsMax,
} from './lease-format.ts'

interface PendingWrite {
  readonly write: ClaimWrite & Pick<JobWrite, 'move'>
  /** Set if this was part of a merged write that the server refused. */
  mustSendAlone?: true
  resolve(written: ClaimWriteResult): void
  reject(error: unknown): void
}

export interface LeaseHolder {
  readonly client: JobClient
  readonly writer: { add(leased: LeasedJob): void }
  readonly heartbeats: { checkExpiry(leased: LeasedJob): void }
  /** Called before a job is released whose work has not started. */
  onNotStarted(job: StoredJob): void
  /** Called before a job is released because it is over a quota. */
  onDeferred(job: StoredJob): void
  /** Called once, when the job is released, ended or lost. */
  onLeaseEnded(leased: LeasedJob): void
}

type AttemptLimits = Pick<WorkerOptions, 'attemptsMax' | 'childAttemptsMax'>

export class LeasedJob implements Claim {
  job: StoredJob
  readonly attemptsMax: number | undefined
  stopReason: Error | undefined
  isDraining = false
  journalLength: number
  hasLeaseEnded = false
  refundQuota: Claim['refundQuota']
  /** This write is resent unchanged until the store responds. Its receipt makes that idempotent. */
  #inFlight: { readonly write: JobWrite; readonly parts: readonly PendingWrite[] } | undefined
  #pending: PendingWrite[] = []
  #meta: JobMeta | undefined
  #writeCount = 0
  #isDeferred = false
  #retainMinMs = 0
  /**
   * The journal's length as a heartbeat reported it. It may include the write in flight, so it is used only after that write's
   * response.
   */
  #lengthAtHeartbeat = 0
  #progress: string | undefined
  #abort: AbortController | undefined
  #listener: (() => void) | undefined
  readonly #holder: LeaseHolder
  readonly #jobAttemptsMax: number | undefined

  /** @param limits of the worker, which the job's own overrides. */
  constructor(holder: LeaseHolder, job: StoredJob, limits: AttemptLimits) {
    const jobAttemptsMax = readJobAttemptsMax(job, limits.childAttemptsMax)
    const attempt = decodeTakenAttempt(job.attempt, jobAttemptsMax)
    this.#holder = holder
    this.#jobAttemptsMax = jobAttemptsMax
    this.attemptsMax = jobAttemptsMax ?? limits.attemptsMax
    this.job = attempt === job.attempt ? job : { ...job, attempt }
    const deferral = parseDeferral(job)
    if (deferral !== undefined) this.job = { ...this.job, readyAtMs: deferral.readyAtMs }
    this.journalLength = job.entries
    this.#progress = job.progress
  }

  /** Parsed on first use, so that corrupt metadata fails only this job and not the worker. */
  get meta(): JobMeta {
    this.#meta ??= parseMeta(this.job.meta)
    return this.#meta
  }

  get signal(): AbortSignal {
    if (this.#abort === undefined) {
      this.#abort = new AbortController()
      if (this.stopReason !== undefined) this.#abort.abort(this.stopReason)
    }
    return this.#abort.signal
  }

  isHeld(): boolean {
    this.#holder.heartbeats.checkExpiry(this)
    return this.stopReason === undefined
  }

  onChange(listener: (() => void) | undefined): void {
    this.#listener = listener
  }

  write(write: PendingWrite['write']): Promise<ClaimWriteResult> {
    return new Promise((resolve, reject) => {
      if (this.hasLeaseEnded)
        return reject(this.stopReason ?? this.#leaseLostError('it has been released'))
      this.#pending.push({ write, resolve, reject })
      this.#holder.writer.add(this)
    })
  }

  release(inMs: number, write?: ClaimWrite, requeue?: boolean): Promise<ClaimWriteResult> {
    const move = { to: 'release', inMs: Math.max(0, Math.ceil(inMs)), requeue } as const
    return this.write({ move, ...write })
  }

  refundAttempt(): void {
    this.job = { ...this.job, attempt: this.job.attempt - 1 }
  }

  async releaseUnstarted(inMs: number, requeue?: boolean): Promise<void> {
    this.#holder.onNotStarted(this.job)
    await this.release(inMs, { attempt: this.job.attempt - 1 }, requeue)
  }

  /** Releases a job that is over a quota. It keeps its place, and uses no attempt. */
  async defer(): Promise<void> {
    this.#isDeferred = true
    this.#holder.onDeferred(this.job)
    await this.release(0, { attempt: this.job.attempt - 1 })
  }

  async end(end: StoredEnd, write?: ClaimWrite, retainMinMs = 0): Promise<ClaimWriteResult> {
    const { options, internals } = this.#holder.client
    const { status, result } = end
    this.#retainMinMs = retainMinMs
    const inMs = Math.max(retainMinMs, resolveRetainMs(options, status))
    const move = { to: 'end', inMs, status, result } as const
    const written = await this.write(write === undefined ? { move } : { move, ...write })
    if (written.outcome === 'applied' && this.meta.parent !== undefined) {
      await internals.notifyParent({ ...this.job, ...end })
    }
    return written
  }

  /**
   * Tells the handler to stop. The first reason wins. Writes are still sent, because only the store knows whether the lease is
   * lost.
   */
  stop(reason: Error): void {
    if (this.stopReason !== undefined) return
    this.stopReason = reason
    this.#abort?.abort(reason)
    this.#listener?.()
  }

  expire(): void {
    this.stop(this.#leaseLostError('the worker missed its heartbeat or lost its connection'))
  }

  drain(): void {
    this.isDraining = true
    this.#listener?.()
  }

  /** Gives up the lease locally, and rejects all pending and future writes. */
  abandon(reason: Error): void {
    const parts = [...(this.#inFlight?.parts ?? []), ...this.#pending]
    this.#endLease()
    this.stop(reason)
    for (const { reject } of parts) reject(this.stopReason)
  }

  /** Whether the write that ends the lease has been sent. */
  get isEndingLease(): boolean {
    return this.#inFlight?.write.move !== undefined
  }

  get hasWrites(): boolean {
    return this.#inFlight !== undefined || this.#pending.length > 0
  }

  /** Returns the write to send next. Unconditional writes are merged, so that a thousand parallel steps need few round trips. */
  nextWrite(): JobWrite | undefined {
    if (this.#inFlight !== undefined || this.#pending.length === 0) return this.#inFlight?.write
    const parts = this.#pending.splice(0, countMergeable(this.#pending))
    const { id, lease } = this.job
    const writes = parts.map(({ write }) => write)
    const { seen, clears, keepsLater, entries, output, tags, progress, attempt, status, move } =
      writes.reduce(mergeWrites)
    this.#writeCount += 1
    const isDeferral = this.#isDeferred && move !== undefined
    const receipt = isDeferral ? formatDeferral(this.job) : formatReceipt(lease, this.#writeCount)
    const write = {
      id,
      lease,
      receipt,
      seen,
      knownLength: this.journalLength,
      clears,
      keepsLater,
      entries,
      padding: writes.at(-1)?.padding,
      output,
      tags,
      progress,
      attempt:
        attempt === undefined && move === undefined ? undefined : this.#encodeAttempt(attempt),
      status,
      move,
    }
    this.#inFlight = { write, parts }
    return this.#inFlight.write
  }

  #encodeAttempt(attempt: number | undefined): number | undefined {
    const jobAttemptsMax = this.#jobAttemptsMax
    return jobAttemptsMax === undefined
      ? attempt
      : encodeAttempt(attempt ?? this.job.attempt, jobAttemptsMax)
  }

  /** Handles the store's result for the write from `nextWrite`. */
  onWritten(result: WriteResult): void {
    if (this.#inFlight === undefined) return
    if (result.outcome === 'absent' || result.outcome === 'refused') {
      this.abandon(this.#toStopReason(result))
      return
    }
    const { write, parts } = this.#inFlight
    const outcome = result.outcome === 'behind' ? 'behind' : 'applied'
    const previousLength = this.journalLength
    this.#inFlight = undefined
    this.journalLength = write.clears
      ? result.entries
      : Math.max(result.entries, this.#lengthAtHeartbeat)
    if (outcome === 'applied') this.#onApplied(write, result.status)
    // Each of the merged writes learns the journal's length after its own entries.
    let laterEntries = write.entries?.length ?? 0
    for (const part of parts) {
      laterEntries -= part.write.entries?.length ?? 0
      part.resolve({ outcome, entries: result.entries - laterEntries })
    }
    if (this.journalLength !== previousLength && !this.hasLeaseEnded) this.#listener?.()
  }

  /**
   * Handles the server's refusal of a value in the write from `nextWrite`. Merged writes are resent one by one to find the
   * cause.
   */
  onValueRefused(error: unknown): void {
    const parts = this.#inFlight?.parts ?? []
    this.#inFlight = undefined
    if (parts.length > 1) {
      this.#pending.unshift(...parts.map((part): typeof part => ({ ...part, mustSendAlone: true })))
      return
    }
    const { node, kind, name } = this.#holder.client.options
    for (const { reject } of parts) {
      node.observer.event('jobWriteRefused', { kind, name, id: this.job.id, ...errorFields(error) })
      reject(error)
    }
  }

  /** @returns whether the lease is still held. */
  onHeartbeat(result: WriteResult): boolean {
    if (this.hasLeaseEnded) return false
    if (result.outcome === 'absent' || result.outcome === 'refused') {
      // The write in flight may itself have ended the lease, in which case its result decides.
      if (this.#inFlight?.write.move === undefined) this.abandon(this.#toStopReason(result))
      return false
    }
    this.#lengthAtHeartbeat = Math.max(this.#lengthAtHeartbeat, result.entries)
    if (this.#inFlight === undefined && result.entries > this.journalLength) {
      this.journalLength = result.entries
      this.#listener?.()
    }
    return true
  }

  #onApplied({ progress, move }: JobWrite, status: StoredJob['status']): void {
    const { internals } = this.#holder.client
    const { id, attempt, createdAtMs, input } = this.job
    this.#progress = progress ?? this.#progress
    const result = move?.to === 'end' ? move.result : undefined
    internals.poller.publish({
      id,
      status,
      attempt: this.#isDeferred ? attempt - 1 : attempt,
      progress: this.#progress,
      result,
      createdAtMs,
      input,
    })
    if (move === undefined) return
    if (move.to === 'end') internals.onEnded(id, move, this.#retainMinMs)
    const unsent = this.#pending
    this.#endLease()
    for (const { reject } of unsent)
      reject(this.stopReason ?? this.#leaseLostError('it has been released'))
  }

  #endLease(): void {
    this.#inFlight = undefined
    this.#pending = []
    if (this.hasLeaseEnded) return
    this.hasLeaseEnded = true
    this.#holder.onLeaseEnded(this)
  }

  #toStopReason(written: WriteResult): Error {
    const { subject, options } = this.#holder.client
    const { id } = this.job
    if (this.#wasCancelled(written))
      return new CancelledError(`"${id}" of ${subject} was cancelled`, { details: { id } })
    if (this.stopReason === undefined)
      options.node.observer.event('jobLeaseLost', { kind: options.kind, name: options.name, id })
    return this.#leaseLostError(
      written.outcome === 'absent' ? 'it is no longer stored' : 'another worker may have it',
    )
  }

  /**
   * A cancelled job may since have been retried, which appends to its journal. Another worker can do so only after the lease has
   * expired. The journal of a run proves nothing, because signals append to it.
   */
  #wasCancelled(written: WriteResult): boolean {
    const { kind, retainMs, retainedMax } = this.#holder.client.options
    // Without retention, a cancelled job is gone at once. Otherwise the store may have lost it, which must be reported.
    if (written.outcome === 'absent')
      return (retainMs === 0 || retainedMax === 0) && this.stopReason === undefined
    const mayBeRetried = kind === 'job' && written.entries > this.journalLength
    const mayBeForced = kind === 'workflow' && written.status === 'failed'
    return written.status === 'cancelled' || ((mayBeRetried || mayBeForced) && this.isHeld())
  }

  #leaseLostError(reason: string): LeaseLostError {
    return new LeaseLostError(
      `lost the lease on "${this.job.id}" of ${this.#holder.client.subject}: ${reason}`,
    )
  }
}

/** Counts the writes at the head of the queue that can be merged into one. */
function countMergeable(pending: readonly PendingWrite[]): number {
  let length = 0
  for (const [index, { write, mustSendAlone }] of pending.entries()) {
    const isPlain =
      !mustSendAlone &&
      write.seen === undefined &&
      !write.clears &&
      write.output === undefined &&
      write.tags === undefined &&
      write.entries?.[0]?.key === undefined
    if (!isPlain || length >= requestLengthMax) return Math.max(1, index)
    if (write.move !== undefined) return index + 1
    length += writeLength(write)
  }
  return pending.length
}

function mergeWrites(
  first: PendingWrite['write'],
  second: PendingWrite['write'],
): PendingWrite['write'] {
  return {
    entries: (first.entries ?? []).concat(second.entries ?? []),
    progress: second.progress ?? first.progress,
    attempt: second.attempt ?? first.attempt,
    status: second.status ?? first.status,
    move: second.move,
  }
}
