/**
 * Two background tasks of one name. `Trimmer` enforces `retainedMax` after jobs have ended in this process. `ExpiredJobKeeper` keeps
 * expired jobs readable while a caller waits for their results.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { deletionDelayMs } from '../../../core/ports/jobs/job-admin.ts'
import type { JobKind, JobStore } from '../../../core/ports/jobs/job-store.ts'
import type { EndStatus } from '../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { SharedOptions } from './types.ts'

export interface Retention {
  /**
   * Deletes the oldest jobs of this status soon, if there are too many. Absent if their number is not limited.
   * @param keptForMs the job that has just ended must stay this long.
   */
  trimSoon?(status: EndStatus, keptForMs?: number): void
  /** Until the returned function is called, an expired job can be read with `includesExpired`. */
  keepExpired(store: JobStore): () => void
  close(): Promise<void>
}

interface RetentionOptions extends SharedOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly kind: JobKind
}

/** A trim reads past all jobs that it keeps, so the next waits for a multiple of the time that it took. */
const trimPause = { minMs: 50, factor: 10, afterFailureMs: 5_000 } as const
/** It also waits, for a second at most, until a twentieth of the limit has ended. Otherwise a quiet name pays a trim for each job. */
const trimBatch = { share: 0.05, waitMaxMs: 1_000 } as const
const renewal = { everyMs: deletionDelayMs / 2, afterFailureMs: 100 } as const
const lastTrimMs = 2_000
const background = { background: true }

export function createRetention(
  options: RetentionOptions,
  open: () => Promise<JobStore>,
): Retention {
  const { node, name, kind, retainedMax, retainedFailedMax } = options
  let isClosed = false
  function reportFailure(error: unknown): void {
    if (!isClosed) node.observer.event('jobRetentionFailed', { kind, name, ...errorFields(error) })
  }
  const trimmer = new Trimmer(options, open, reportFailure)
  const keeper = new ExpiredJobKeeper(options, reportFailure)
  const trimSoon: Retention['trimSoon'] = (status, keptForMs) => trimmer.onEnded(status, keptForMs)
  return {
    ...((retainedMax ?? retainedFailedMax) !== undefined && { trimSoon }),
    keepExpired: (store) => keeper.addReader(store),
    close() {
      isClosed = true
      keeper.close()
      return trimmer.close()
    },
  }
}

/** Runs one trim at a time, and schedules the next when it has finished. */
class Trimmer {
  readonly #options: RetentionOptions
  readonly #open: () => Promise<JobStore>
  readonly #reportFailure: (error: unknown) => void
  /** The statuses that may be over their limit. */
  readonly #untrimmed = new Set<EndStatus>()
  /** When each recently ended job may be trimmed, starting with the oldest job that must still be kept. */
  readonly #protectedUntilMs: number[] = []
  /** Set from when a trim is scheduled until it has finished. */
  #timer: Timer | undefined
  #trimming: Promise<void> | undefined
  #pauseMs: number = trimPause.minMs
  #trimmedAtMs = Number.NEGATIVE_INFINITY
  /** The number of jobs that have ended since the last trim, as a fraction of their limit. */
  #endedShare = 0
  #isClosed = false

  constructor(
    options: RetentionOptions,
    open: () => Promise<JobStore>,
    reportFailure: (error: unknown) => void,
  ) {
    this.#options = options
    this.#open = open
    this.#reportFailure = reportFailure
  }

  onEnded(status: EndStatus, keptForMs = 0): void {
    const limit = this.#limitOf(status)
    if (limit === undefined) return
    this.#endedShare += 1 / limit
    // A trim keeps the newest jobs by number, so each job that ends after a protected one must be counted too.
    if (keptForMs > 0 || this.#protectedUntilMs.length > 0)
      this.#protectedUntilMs.push(this.#nowMs() + keptForMs)
    this.#untrimmed.add(status)
    this.#schedule()
  }

  /** Runs a scheduled trim now. */
  async close(): Promise<void> {
    this.#isClosed = true
    if (this.#timer === undefined) return
    this.#timer.cancel()
    const last = Promise.all([this.#trimming, this.#trim()])
    await settledWithin(this.#options.node.runtime.timers, lastTrimMs, last)
  }

  #limitOf(status: EndStatus): number | undefined {
    return status === 'failed' ? this.#options.retainedFailedMax : this.#options.retainedMax
  }

  #nowMs(): number {
    return this.#options.node.runtime.clock.monotonicMs()
  }

  #schedule(): void {
    if (this.#timer !== undefined || this.#untrimmed.size === 0 || this.#isClosed) return
    this.#setTimer(Math.min(this.#pauseMs, trimPause.afterFailureMs))
  }

  #setTimer(delayMs: number): void {
    const { timers } = this.#options.node.runtime
    this.#timer = timers.schedule(delayMs, () => this.#onTimer(), background)
  }

  #onTimer(): void {
    const nowMs = this.#nowMs()
    const isBatchSmall = this.#endedShare < trimBatch.share
    if (isBatchSmall && nowMs < this.#trimmedAtMs + trimBatch.waitMaxMs) {
      this.#setTimer(2 * trimPause.minMs)
      return
    }
    this.#trimmedAtMs = nowMs
    this.#endedShare = 0
    this.#trimming = this.#trim().then(() => {
      this.#timer = undefined
      this.#schedule()
    })
  }

  /** Never rejects. */
  async #trim(): Promise<void> {
    const statuses = [...this.#untrimmed]
    const protectedUntilMs = this.#protectedUntilMs
    const firstProtected = protectedUntilMs.findIndex((untilMs) => untilMs > this.#nowMs())
    protectedUntilMs.splice(0, firstProtected === -1 ? protectedUntilMs.length : firstProtected)
    // While jobs are protected, more than the limit may be kept, so the statuses need a further trim afterwards.
    if (protectedUntilMs.length === 0) this.#untrimmed.clear()
    try {
      const { admin } = await this.#open()
      for (const status of statuses) {
        for (let hasMore = true; hasMore;) {
          const beganMs = this.#nowMs()
          const keep = Math.max(this.#limitOf(status) as number, protectedUntilMs.length)
          const isPartial = await admin?.trim(this.#options.name, status, keep)
          hasMore = isPartial === true && !this.#isClosed
          const baseMs = protectedUntilMs.length === 0 ? trimPause.minMs : 1_000
          this.#pauseMs = baseMs + trimPause.factor * (this.#nowMs() - beganMs)
        }
      }
    } catch (error) {
      for (const status of statuses) this.#untrimmed.add(status)
      this.#pauseMs = trimPause.afterFailureMs
      this.#reportFailure(error)
    }
  }
}

/** Tells the store again and again to delay the deletion of expired jobs. It stops at the first renewal that finds no reader. */
class ExpiredJobKeeper {
  readonly #options: RetentionOptions
  readonly #reportFailure: (error: unknown) => void
  #readers = 0
  #timer: Timer | undefined
  #failures = 0
  #isClosed = false

  constructor(options: RetentionOptions, reportFailure: (error: unknown) => void) {
    this.#options = options
    this.#reportFailure = reportFailure
  }

  /** @returns the function that removes the reader. */
  addReader(store: JobStore): () => void {
    this.#readers += 1
    if (this.#timer === undefined) this.#renew(store)
    return () => {
      this.#readers -= 1
    }
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  #renew(store: JobStore): void {
    this.#timer = undefined
    if (this.#readers === 0 || this.#isClosed || store.admin === undefined) return
    this.#renewIn(store, renewal.everyMs)
    store.admin.keepExpired(this.#options.name).then(
      () => {
        this.#failures = 0
      },
      (error: unknown) => {
        if (this.#failures === 0) this.#reportFailure(error)
        const retryMs = renewal.afterFailureMs * 2 ** this.#failures
        this.#failures += 1
        this.#renewIn(store, Math.min(trimPause.afterFailureMs, retryMs))
      },
    )
  }

  #renewIn(store: JobStore, delayMs: number): void {
    const { timers } = this.#options.node.runtime
    this.#timer?.cancel()
    this.#timer = timers.schedule(delayMs, () => this.#renew(store), background)
  }
}
