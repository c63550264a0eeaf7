/**
 * Decides from a job's journal whether it must be retried apart from other jobs that have crashed.
 */
import type { StoredJob } from '../../ports/jobs/stored-job.ts'
import type { JobCore } from '../core/core-contract.ts'
import { isolationAfter, isolationMaxMs } from '../core/worker/crash-isolation.ts'
import { entriesMax, type JobEntry } from './history.ts'

/** One crash is usually no job's fault, so it slows nothing down, unless only one attempt is left. */
export async function isolationMsOf(
  core: JobCore,
  job: StoredJob,
  attemptsMax: number,
): Promise<number> {
  const isLast = job.attempt === attemptsMax
  const crashesMin = isLast ? 1 : 2
  if (job.attempt > attemptsMax || job.attempt <= crashesMin) return 0
  const crashes = await crashesInARow(core, job)
  if (crashes < crashesMin) return 0
  return isLast ? isolationMaxMs : isolationAfter(crashes)
}

/** An attempt that is over and has left no error was lost with its worker. */
async function crashesInARow(core: JobCore, { id, attempt, entries }: StoredJob): Promise<number> {
  if (entries >= entriesMax) return 0
  const [stored] = entries === 0 ? [] : await core.journal(id, entries - 1)
  let last: JobEntry | undefined
  try {
    last = stored && (core.values.readEntry(id, stored) as JobEntry)
  } catch {
    return 0 // the attempt reports that this process lacks the secret
  }
  if (last === undefined || last.type === 'retried') return attempt - 1
  if (last.type === 'failed') return attempt - 1 - last.attempt
  // A line of this very attempt: it has run before, and was given back.
  return last.attempt >= attempt ? 0 : attempt - 1
}
