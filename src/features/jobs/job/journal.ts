/**
 * The journal of a job: its failed attempts and its log.
 */
import type { StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import type { JobError } from '../core/types.ts'
import { decodeAttempt } from '../core/worker/lease-format.ts'
import type { JobAttempt, JobLogLine } from './types.ts'

/**
 * Stored. `retried` holds the number of attempts before an operator's `retry`. `lost` is a crash, which with `isFree` has cost no
 * attempt. For `stop`, see `stop-request.ts`.
 */
export type JobEntry =
  | ({ readonly type: 'failed' } & JobAttempt)
  | ({ readonly type: 'log' } & JobLogLine)
  | { readonly type: 'retried'; readonly attempts: number; readonly atMs?: number }
  | {
      readonly type: 'lost'
      readonly attempt: number
      readonly process: string | undefined
      readonly isFree: boolean
    }
  | { readonly type: 'stop'; readonly attempt: number }

export const logLinesMax = 1_000
/** Failed attempts are not recorded once the journal has this length. The last error is still stored as the job's result. */
export const entriesMax = 2_000

export const crashError: JobError = {
  name: 'LeaseLostError',
  code: 'lease-lost',
  outcome: 'unknown',
  message:
    'the attempt ended without an answer: its process crashed, blocked its event loop or lost its connection',
}

/** Builds the attempts and logs that `find` returns. A past attempt that left no entry is shown as a crash. */
export function summarizeJournal(
  job: StoredJob,
  entries: readonly JobEntry[],
): { attempts: JobAttempt[]; logs: JobLogLine[] } {
  const attempts: JobAttempt[] = []
  const logs: JobLogLine[] = []
  let last = 0
  function addCrashesUpTo(attempt: number): void {
    for (; last < attempt && attempts.length < entriesMax; last += 1)
      attempts.push({ attempt: last + 1, error: crashError })
  }
  for (const entry of entries) {
    if (entry.type === 'log')
      logs.push({ attempt: entry.attempt, atMs: entry.atMs, line: entry.line })
    else if (entry.type === 'retried') {
      addCrashesUpTo(entry.attempts)
      last = 0
    } else if (entry.type === 'failed') {
      const { type: _, ...attempt } = entry
      addCrashesUpTo(entry.attempt - 1)
      attempts.push(attempt)
      last = entry.attempt
    } else if (entry.type === 'lost') {
      const { attempt, process, isFree } = entry
      addCrashesUpTo(attempt - 1)
      attempts.push({ attempt, ...(process !== undefined && { process }), error: crashError })
      if (!isFree) last = attempt
    }
  }
  if (entries.length < entriesMax) addCrashesUpTo(countFailedAttempts(job))
  return { attempts, logs }
}

/** The last attempt of a job that is running, completed or cancelled has not failed. */
export const countFailedAttempts = ({ status, attempt }: StoredJob): number =>
  decodeAttempt(attempt) -
  (status === 'running' || status === 'completed' || status === 'cancelled' ? 1 : 0)
