/**
 * Before a worker retries a job, it records the job's last crash, and decides whether to isolate the job from others that have
 * crashed. A crash is called free if `crashesMax` exempts it from counting as an attempt.
 *
 * A crashed attempt stores no end, so the next worker infers the crash from the attempt count, the receipt and the journal.
 * `claim.job.attempt` is the attempt that is about to start, so the one in question is `attempt - 1`.
 *
 * - Without `crashesMax`, a crash uses up an attempt like any other failure.
 * - With `crashesMax: 2`, each of the first two crashes is stored as a `lost` entry with `isFree`, and the attempt starts again
 *   under the same number. The third crash fails the job, whatever attempts are left.
 *
 * An isolated job does not run together with other suspects in its process, so that they do not crash with it and lose their
 * attempts (`crash-isolation.ts`). An operator's `retry` starts all counts again.
 */

import type { StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import type { Claim, JobClient } from '../core/internal-types.ts'
import { isolationMaxMs, isolationMsAfter } from '../core/worker/crash-isolation.ts'
import { hasLostLease, parseProcessName } from '../core/worker/lease-format.ts'
import type { ConsumerConfig } from './consumer-config.ts'
import { readInput } from './context.ts'
import { toAttemptEvent } from './events.ts'
import { failExhaustedJob, lostAttemptError } from './failure.ts'
import { entriesMax, type JobEntry } from './journal.ts'

/**
 * Runs before the handler of a job that may have run before, and may end the job.
 * @returns how long to isolate the job, or 0.
 */
export async function beforeRetry(config: ConsumerConfig, claim: Claim): Promise<number> {
  const { client, crashesMax } = config
  if (await isStoppedChild(client, claim)) {
    await claim.end(client.values.encodeEnd(claim.job.id, { status: 'cancelled' }))
    return 0
  }
  // Any write replaces the receipt that shows a lost lease, so with `crashesMax` the journal decides.
  if (crashesMax !== undefined || hasLostLease(claim.job)) await recordCrash(config, claim)
  const { job, attemptsMax = config.attemptsMax } = claim
  if (claim.hasLeaseEnded || job.attempt > attemptsMax) return 0
  if (crashesMax !== undefined) {
    const crashes = countFreeCrashes((await readEntriesSinceRetry(client, job.id)) ?? [])
    // With `crashesMax: 1`, every deploy by SIGKILL would otherwise make its jobs run one after another.
    return chooseIsolationMs(crashes, crashes === crashesMax && crashes > 1)
  }
  const isLast = job.attempt === attemptsMax
  // The journal is not read if there were too few earlier attempts for `chooseIsolationMs` to isolate the job.
  if (job.attempt <= (isLast ? 1 : 2)) return 0
  return chooseIsolationMs(await countConsecutiveCrashes(client, job), isLast)
}

/** Whether its parent has asked an earlier attempt to stop. */
async function isStoppedChild(client: JobClient, { job, meta }: Claim): Promise<boolean> {
  if (job.entries === 0 || meta.parent === undefined) return false
  return (await readEntriesSinceRetry(client, job.id))?.some(({ type }) => type === 'stop') === true
}

/** A single crash is rarely the job's fault, so it causes no isolation unless another crash would fail the job. */
function chooseIsolationMs(crashes: number, isLast: boolean): number {
  if (crashes < (isLast ? 1 : 2)) return 0
  return isLast ? isolationMaxMs : isolationMsAfter(crashes)
}

/** Stores a `lost` entry for the previous attempt, unless the journal already says how that attempt ended. */
async function recordCrash(config: ConsumerConfig, claim: Claim): Promise<void> {
  const { client, crashesMax } = config
  const { id, receipt } = claim.job
  const attempt = claim.job.attempt - 1
  const decoded = readInput(config, claim)
  if (attempt === 0 || 'skipReason' in decoded || claim.journalLength >= entriesMax) return
  const earlier = await readEntriesSinceRetry(client, id)
  // Without the journal, a crash looks like an ordinary failure, so it counts as an attempt.
  if (earlier === undefined) return
  // The attempt failed with an ordinary error, or an earlier worker has recorded the crash.
  if (earlier.some((entry) => endsAttempt(entry) && entry.attempt === attempt)) return
  const isFree = crashesMax !== undefined && countFreeCrashes(earlier) < crashesMax
  const process = hasLostLease(claim.job) ? parseProcessName(receipt) : undefined
  const lost: JobEntry = { type: 'lost', attempt, process, isFree }
  const entries = [client.values.encodeEntry(id, 'a crash', lost)]
  const event = { ...toAttemptEvent(config, claim, decoded), attempt, error: lostAttemptError() }
  if (isFree) claim.refundAttempt()
  // Only a free crash lowers the stored count. A job that is past its attempts must stay so, or it could start again.
  await claim.write(isFree ? { entries, attempt } : { entries })
  client.internals.recorder.count(client.options.name, 'failedAttempts')
  config.events.emit('attemptFailed', () => event)
  if (crashesMax !== undefined && !isFree) await failExhaustedJob(config, claim)
}

/** Whether the entry has used up its attempt. A free crash has not, so a later crash under the same number is a new one. */
const endsAttempt = (entry: JobEntry): entry is Extract<JobEntry, { type: 'failed' | 'lost' }> =>
  entry.type === 'failed' || (entry.type === 'lost' && !entry.isFree)

const countFreeCrashes = (entries: readonly JobEntry[]): number =>
  entries.filter((entry) => entry.type === 'lost' && entry.isFree).length

/**
 * The entries after an operator's last `retry`, or `undefined` if one cannot be decoded.
 * @param after how many entries to skip at the start of the journal.
 */
async function readEntriesSinceRetry(
  client: JobClient,
  id: string,
  after = 0,
): Promise<JobEntry[] | undefined> {
  const stored = await client.journal(id, after)
  try {
    const entries = stored.map((entry) => client.values.decodeEntry(id, entry) as JobEntry)
    return entries.slice(entries.findLastIndex(({ type }) => type === 'retried') + 1)
  } catch {
    return undefined // `find` reports the entry that cannot be read
  }
}

/** As `WorkerOptions.lastFailedAttempt`. A full journal lacks the latest failures. */
export async function readLastFailedAttempt(client: JobClient, job: StoredJob): Promise<number> {
  const entries = job.entries < entriesMax ? await readEntriesSinceRetry(client, job.id) : []
  return entries?.findLast(endsAttempt)?.attempt ?? 0
}

/** How many entries to read from the end of the journal. */
const tailLength = 8

/**
 * Counts the attempts since the last one that left an error in the journal, all of which have crashed. Before attempt 5, with
 * an error of attempt 2, these are attempts 3 and 4. A full journal records no errors, so it shows no crashes.
 */
async function countConsecutiveCrashes(
  client: JobClient,
  { id, attempt, entries }: StoredJob,
): Promise<number> {
  if (entries >= entriesMax) return 0
  const after = Math.max(0, entries - tailLength)
  const tail = entries === 0 ? [] : ((await readEntriesSinceRetry(client, id, after)) ?? [])
  // A log line of the current attempt means that it ran before and was released, which is no crash.
  if (tail.some((entry) => entry.type === 'log' && entry.attempt >= attempt)) return 0
  return attempt - 1 - (tail.findLast((entry) => entry.type === 'failed')?.attempt ?? 0)
}
