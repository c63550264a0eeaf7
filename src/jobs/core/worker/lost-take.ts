/**
 * Finds the jobs of a take whose response was lost, so that they neither wait for their lease to expire nor lose an attempt.
 */
import type { JobPage, JobStore } from '../../../ports/jobs/job-store.ts'
import { neverMs, type StoredJob } from '../../../ports/jobs/stored-job.ts'
import { type RetryOptions, retryUntilDone } from '../../../runtime/lifecycle/retry-loop.ts'
import type { JobClient, WorkerOptions } from '../internal-types.ts'

export interface LostTake extends Pick<RetryOptions, 'outage' | 'backoff' | 'signal'> {
  readonly lease: string
  readonly sentAtMs: number
}

/** Never rejects. It gives up when the worker has stopped, or when the lease has expired. */
export async function recoverLostTake(
  client: JobClient,
  store: JobStore,
  { ttlMs, attemptsMax = Number.POSITIVE_INFINITY }: WorkerOptions,
  { lease, sentAtMs, ...retry }: LostTake,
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
  const list = () =>
    runtime.clock.monotonicMs() - sentAtMs < ttlMs
      ? store.list(name, page)
      : Promise.resolve(undefined)
  for (;;) {
    // Each failure has been reported as an outage.
    const listing = await retryUntilDone(runtime, { ...retry, stream: 'job-worker' }, list).catch(
      () => undefined,
    )
    if (listing === undefined) return []
    jobs.push(...listing.jobs.filter((job) => job.lease === lease))
    if (listing.next === undefined) return jobs.map((job) => asTaken(job, attemptsMax - 1))
    page = { ...page, after: listing.next }
  }
}

/**
 * Gives a listed job the attempt number that the take would have returned. A take does not store the count of a last attempt.
 * If it is unclear whether it stored this one, the job gets one attempt fewer.
 */
function asTaken(job: StoredJob, countedAttemptsMax: number): StoredJob {
  const { attempt, startedAtMs, changedAtMs } = job
  const isFirstLease = attempt === 1 && startedAtMs === changedAtMs
  const isCounted = attempt < countedAttemptsMax || isFirstLease
  return isCounted ? job : { ...job, attempt: attempt + 1 }
}
