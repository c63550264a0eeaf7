/**
 * Finds the jobs of a take whose response was lost, so that they neither wait for their lease to expire nor lose an attempt.
 */
import type { JobListing, JobPage, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { neverMs, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { type RetryOptions, retryUntilDone } from '../../../../core/runtime/lifecycle/retry-loop.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { JobClient, WorkerOptions } from '../internal-types.ts'
import { hasLostLease } from './lease-format.ts'

const lateAddPollMs = 250

export interface LostTake extends Pick<RetryOptions, 'outage' | 'backoff' | 'signal'> {
  readonly lease: string
  readonly sentAtMs: number
  /** The take has counted no attempt. */
  readonly isUncounted: boolean
  /** Set for an eager start, which can have leased only this job. */
  readonly id: string | undefined
}

/** Never rejects. It gives up when the worker has stopped, or when the lease has expired. */
export async function recoverLostTake(
  client: JobClient,
  store: JobStore,
  options: WorkerOptions,
  { lease, sentAtMs, isUncounted, id, ...retry }: LostTake,
): Promise<readonly StoredJob[]> {
  const { node, name } = client.options
  const { runtime } = node
  const jobs: StoredJob[] = []
  let page: JobPage = {
    status: 'running',
    fromMs: 0,
    toMs: neverMs,
    isNewestFirst: true,
    limit: 32,
  }
  const list = async (): Promise<JobListing> =>
    id === undefined ? store.list(name, page) : { jobs: await store.get(name, [id]) }
  const hasExpired = (): boolean => runtime.clock.monotonicMs() - sentAtMs >= options.ttlMs
  const retryOptions = { ...retry, stream: 'job-worker', isFinal: hasExpired }
  for (;;) {
    if (hasExpired()) return []
    // The outage has been reported.
    const listing = await retryUntilDone(runtime, retryOptions, list).catch(() => undefined)
    if (listing === undefined) return []
    jobs.push(...listing.jobs.filter((job) => job.lease === lease))
    if (listing.next === undefined) break
    page = { ...page, after: listing.next }
  }
  if (isUncounted) return jobs.map((job) => ({ ...job, attempt: job.attempt + 1 }))
  return Promise.all(jobs.map((job) => asTaken(job, options)))
}

/**
 * The request of an eager start can reach the store after its connection was lost, and so after `recoverLostTake`. This watches
 * for its job for as long as a lease lasts. It never rejects.
 * @returns the job, if it has appeared under that lease.
 */
export async function findLateAdd(
  client: JobClient,
  store: JobStore,
  options: WorkerOptions,
  { lease, sentAtMs, id, outage, backoff, signal }: LostTake & { readonly id: string },
): Promise<StoredJob | undefined> {
  const { node, name } = client.options
  const { runtime } = node
  const retry = { outage, backoff, signal, stream: 'job-worker' }
  try {
    while (runtime.clock.monotonicMs() - sentAtMs < options.ttlMs) {
      await sleep(runtime.timers, lateAddPollMs, { signal, background: true })
      const [job] = await retryUntilDone(runtime, retry, () => store.get(name, [id]))
      if (job !== undefined) return job.lease === lease ? await asTaken(job, options) : undefined
    }
  } catch {
    // The worker has stopped, or the failure has been reported as an outage.
  }
  return undefined
}

/**
 * Gives a listed job the attempt number that the take would have returned. A take does not store the count of a last attempt.
 * At that limit the journal shows whether it stored this one. If that is unclear too, the job gets one attempt fewer.
 */
async function asTaken(job: StoredJob, options: WorkerOptions): Promise<StoredJob> {
  const { attemptsMax = Number.POSITIVE_INFINITY, lastFailedAttempt } = options
  const { attempt, startedAtMs, changedAtMs } = job
  const isFirstLease = attempt === 1 && startedAtMs === changedAtMs
  if (attempt < attemptsMax - 1 || isFirstLease) return job
  const mayBeCounted = attempt > 1 && attempt < attemptsMax && !hasLostLease(job)
  const lastFailed = mayBeCounted ? await lastFailedAttempt?.(job).catch(() => 0) : undefined
  return lastFailed === attempt - 1 ? job : { ...job, attempt: attempt + 1 }
}
