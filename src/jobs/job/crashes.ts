/**
 * Before a worker retries a job, it records the job's last crash, and decides whether to isolate the job from others that have
 * crashed. A crash is called free if `crashesMax` exempts it from counting as an attempt.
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

/** A single crash is rarely the job's fault, so it causes no isolation unless another crash would fail the job. */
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
  // The attempt failed with an ordinary error, or an earlier worker has recorded the crash.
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

/** How many entries to read from the end of the journal. */
const tailLength = 8

/** A past attempt that left no error in the journal has crashed. */
async function crashesInARow(core: JobCore, { id, attempt, entries }: StoredJob): Promise<number> {
  if (entries >= entriesMax) return 0
  const after = Math.max(0, entries - tailLength)
  const tail = entries === 0 ? [] : await entriesSinceRetry(core, id, after)
  // A log line of the current attempt means that it ran before and was released, which is no crash.
  if (tail.some((entry) => entry.type === 'log' && entry.attempt >= attempt)) return 0
  return attempt - 1 - (tail.findLast((entry) => entry.type === 'failed')?.attempt ?? 0)
}
