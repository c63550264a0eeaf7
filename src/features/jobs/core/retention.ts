/**
 * Two background tasks of one name, which share no state:
 * - Trimming enforces `retainedMax` after jobs have ended in this process. `untrimmed` has the statuses that may be over their limit,
 *   and `trimTimer` is set from when a trim is scheduled until it has finished.
 * - Renewal keeps expired jobs readable while a caller waits for their results. It tells the store again and again to delay their
 *   deletion, and ends by itself when `readers` is 0.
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

export function createRetention(
  { node, name, kind, retainedMax, retainedFailedMax }: RetentionOptions,
  open: () => Promise<JobStore>,
): Retention {
  const { clock, timers } = node.runtime
  const background = { background: true }
  const limitOf = (status: EndStatus): number | undefined =>
    status === 'failed' ? retainedFailedMax : retainedMax
  const untrimmed = new Set<EndStatus>()
  /** When each recently ended job may be trimmed, starting with the oldest job that must still be kept. */
  const protectedUntilMs: number[] = []
  let trimTimer: Timer | undefined
  let trimming: Promise<void> | undefined
  let pauseMs: number = trimPause.minMs
  let trimmedAtMs = Number.NEGATIVE_INFINITY
  /** The number of jobs that have ended since the last trim, as a fraction of their limit. */
  let endedShare = 0
  let readers = 0
  let renewTimer: Timer | undefined
  let renewFailures = 0
  let isClosed = false

  function reportFailure(error: unknown): void {
    if (!isClosed) node.observer.event('jobRetentionFailed', { kind, name, ...errorFields(error) })
  }

  async function trim(): Promise<void> {
    const statuses = [...untrimmed]
    const firstProtected = protectedUntilMs.findIndex((untilMs) => untilMs > clock.monotonicMs())
    protectedUntilMs.splice(0, firstProtected === -1 ? protectedUntilMs.length : firstProtected)
    // While jobs are protected, more than the limit are kept, so the statuses need a further trim afterwards.
    if (protectedUntilMs.length === 0) untrimmed.clear()
    try {
      const { admin } = await open()
      for (const status of statuses) {
        for (let hasMore = true; hasMore; ) {
          const beganMs = clock.monotonicMs()
          const keep = Math.max(limitOf(status) as number, protectedUntilMs.length)
          hasMore = (await admin?.trim(name, status, keep)) === true && !isClosed
          pauseMs =
            (protectedUntilMs.length === 0 ? trimPause.minMs : 1_000) +
            trimPause.factor * (clock.monotonicMs() - beganMs)
        }
      }
    } catch (error) {
      for (const status of statuses) untrimmed.add(status)
      pauseMs = trimPause.afterFailureMs
      reportFailure(error)
    }
  }

  function scheduleTrim(): void {
    if (trimTimer !== undefined || untrimmed.size === 0 || isClosed) return
    const run = (): void => {
      const nowMs = clock.monotonicMs()
      if (endedShare < trimBatch.share && nowMs < trimmedAtMs + trimBatch.waitMaxMs) {
        trimTimer = timers.schedule(2 * trimPause.minMs, run, background)
        return
      }
      trimmedAtMs = nowMs
      endedShare = 0
      trimming = trim().then(() => {
        trimTimer = undefined
        scheduleTrim()
      })
    }
    trimTimer = timers.schedule(Math.min(pauseMs, trimPause.afterFailureMs), run, background)
  }

  function renew(store: JobStore): void {
    renewTimer = undefined
    if (readers === 0 || isClosed || store.admin === undefined) return
    const renewIn = (delayMs: number): void => {
      renewTimer?.cancel()
      renewTimer = timers.schedule(delayMs, () => renew(store), background)
    }
    renewIn(renewal.everyMs)
    store.admin.keepExpired(name).then(
      () => {
        renewFailures = 0
      },
      (error: unknown) => {
        if (renewFailures === 0) reportFailure(error)
        renewIn(Math.min(trimPause.afterFailureMs, renewal.afterFailureMs * 2 ** renewFailures++))
      },
    )
  }

  function trimSoon(status: EndStatus, keptForMs = 0): void {
    const limit = limitOf(status)
    if (limit === undefined) return
    endedShare += 1 / limit
    // A trim keeps the newest jobs by number, so each job that ends after a protected one must be counted too.
    if (keptForMs > 0 || protectedUntilMs.length > 0)
      protectedUntilMs.push(clock.monotonicMs() + keptForMs)
    untrimmed.add(status)
    scheduleTrim()
  }

  return {
    ...((retainedMax ?? retainedFailedMax) !== undefined && { trimSoon }),
    keepExpired(store) {
      readers += 1
      if (renewTimer === undefined) renew(store)
      return () => void readers--
    },
    async close() {
      isClosed = true
      renewTimer?.cancel()
      trimTimer?.cancel()
      if (trimTimer === undefined) return
      const last = Promise.all([trimming, trim()])
      await settledWithin(timers, lastTrimMs, last)
    },
  }
}
