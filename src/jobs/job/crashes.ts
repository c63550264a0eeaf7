/**
 * What a worker does about a job's crashes before it runs the job again: it records the last one, and decides whether the job must
 * be retried apart from other jobs that have crashed.
 */
import type { StoredJob } from '../../ports/jobs/stored-job.ts'
import type { Claim, JobCore } from '../core/core-contract.ts'
import { isolationAfter, isolationMaxMs } from '../core/worker/crash-isolation.ts'
import { hasLostLease, processOf } from '../core/worker/lease-names.ts'
import { type AttemptPlan, inputOf } from './attempt-plan.ts'
import { eventOf } from './events.ts'
import { failWithoutAttempt, hasCrashed, lostAttemptError } from './failure.ts'
import { entriesMax, type JobEntry } from './history.ts'

/** @returns as `WorkerOptions.beforeRetry`. */
export async function beforeRetry(plan: AttemptPlan, claim: Claim): Promise<number> {
  const { core, crashesMax } = plan
  // Any write replaces the receipt that shows a lost lease, so with `crashesMax` the journal decides.
  if (crashesMax !== undefined || hasLostLease(claim.job)) await recordCrash(plan, claim)
  const { job, attemptsMax = plan.attemptsMax } = claim
  if (claim.isGone || job.attempt > attemptsMax) return 0
  if (crashesMax !== undefined) {
    const crashes = freeCrashes(await entriesSinceRetry(core, job.id))
    if (crashes > 0) hasCrashed.add(claim)
    // With `crashesMax: 1`, every deploy by SIGKILL would otherwise make its jobs run one after another.
    return isolationMsOf(crashes, crashes === crashesMax && crashes > 1)
  }
  const isLast = job.attempt === attemptsMax
  if (job.attempt <= (isLast ? 1 : 2)) return 0
  return isolationMsOf(await crashesInARow(core, job), isLast)
}

/** One crash is usually no job's fault, so it slows nothing down, unless another would fail the job. */
function isolationMsOf(crashes: number, isLast: boolean): number {
  if (crashes < (isLast ? 1 : 2)) return 0
  return isLast ? isolationMaxMs : isolationAfter(crashes)
}

async function recordCrash(plan: AttemptPlan, claim: Claim): Promise<void> {
  const { core, crashesMax } = plan
  const { id, receipt } = claim.job
  const attempt = claim.job.attempt - 1
  const read = inputOf(plan, claim)
  if (attempt === 0 || 'lacks' in read || claim.entries >= entriesMax) return
  const earlier = await entriesSinceRetry(core, id)
  // It has failed in the ordinary way, or an earlier take has recorded the crash.
  if (earlier.some((entry) => endsAttempt(entry) && entry.attempt === attempt)) return
  const isFree = crashesMax !== undefined && freeCrashes(earlier) < crashesMax
  const process = hasLostLease(claim.job) ? processOf(receipt) : undefined
  const lost: JobEntry = { type: 'lost', attempt, process, isFree }
  const entries = [core.values.entry(id, 'a crash', lost)]
  const event = { ...eventOf(plan, claim, read), attempt, error: lostAttemptError() }
  if (isFree) claim.refundAttempt()
  // A job that is past its attempts keeps its stored count, so that it cannot start again.
  await claim.write(isFree ? { entries, attempt } : { entries })
  core.internals.recorder.count(core.options.name, 'failedAttempts')
  plan.events.emit('attemptFailed', () => event)
  if (crashesMax !== undefined && !isFree) await failWithoutAttempt(plan, claim)
}

const endsAttempt = (entry: JobEntry): entry is Extract<JobEntry, { type: 'failed' | 'lost' }> =>
  entry.type === 'failed' || (entry.type === 'lost' && !entry.isFree)

const freeCrashes = (entries: readonly JobEntry[]): number =>
  entries.filter((entry) => entry.type === 'lost' && entry.isFree).length

async function entriesSinceRetry(core: JobCore, id: string, after = 0): Promise<JobEntry[]> {
  const stored = await core.journal(id, after)
  try {
    const entries = stored.map((entry) => core.values.readEntry(id, entry) as JobEntry)
    return entries.slice(entries.findLastIndex(({ type }) => type === 'retried') + 1)
  } catch {
    return [] // the attempt reports that this process lacks the secret
  }
}

/** So many of the last entries are read. */
const tailLength = 8

/** An attempt that is over and has left no error was lost with its worker. */
async function crashesInARow(core: JobCore, { id, attempt, entries }: StoredJob): Promise<number> {
  if (entries >= entriesMax) return 0
  const after = Math.max(0, entries - tailLength)
  const tail = entries === 0 ? [] : await entriesSinceRetry(core, id, after)
  // A line of this very attempt: it has run before, and was given back.
  if (tail.some((entry) => entry.type === 'log' && entry.attempt >= attempt)) return 0
  return attempt - 1 - (tail.findLast((entry) => entry.type === 'failed')?.attempt ?? 0)
}
