/**
 * The interface of the status poller.
 */
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'

export type JobSnapshot = Pick<StoredJob, 'id' | 'status' | 'attempt' | 'progress' | 'result'> &
  Partial<Pick<StoredJob, 'createdAtMs' | 'input'>>

export interface StatusListener {
  /** `false` while the job is being added. Until then, the listener receives only changes made in this process. */
  isStored: boolean
  /** If set, a local worker's changes to a job with another input are not delivered, because that may be an earlier job with this id. */
  input?: string
  /** The job is not read before this monotonic time. */
  readFromMs?: number | undefined
  /** When a read first found the job waiting for a worker. */
  waitingSinceMs?: number
  /** Receives `undefined` if the job does not exist. It must not throw. */
  onSnapshot(job: JobSnapshot | undefined): void
}

export interface StatusPoller {
  /** @returns a function that unsubscribes. */
  subscribe(store: JobStore, id: string, listener: StatusListener): () => void
  /** Call this when this process has added a job, with the monotonic time at which it began to. */
  onAdded(id: string, sentAtMs: number): void
  /** If a worker of this process will probably take a job that was just added, the time until which it needs no read. */
  firstReadMs(id: string): number | undefined
  pollSoon(): void
  /** Call this when this process has changed a job without its lease. */
  onWritten(id: string): void
  /**
   * Suspends polling for a job that a local worker has leased, because that worker publishes its changes.
   * @returns a function that resumes polling.
   */
  markLeased(id: string): () => void
  publish(job: JobSnapshot): void
}
