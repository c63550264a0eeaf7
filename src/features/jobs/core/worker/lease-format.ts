/**
 * Stored formats: what a worker encodes in the fields `lease`, `receipt` and `attempt` of a job.
 *
 * A lease is `WORKER.NUMBER@PROCESS`, and the receipt of a write under it is `NUMBER:LEASE`. The store keeps both with the job, so
 * they record which process ran it without a further write. Those of release 0.3 name no process.
 *
 * A *take* is the store call that leases jobs. The receipt that it returns tells how the previous lease ended:
 *
 * | receipt | the previous lease |
 * | --- | --- |
 * | absent | there was none, or it left no receipt |
 * | `3:w1.a@web-2` | `w1.a@web-2` ended with its third write; writes are numbered from 1 |
 * | `w1.a@web-2` | expired, as after a crash of the process `web-2` |
 * | `0:w1.a:1767225600000:0` | was a *deferral*: a quota refused the job, which is due since that time and has never started |
 */
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'

export const newWorkerId = ({ random }: Runtime): string => random.id('job-lease').slice(0, 16)

/** A lease has at most 100 characters, and some engines store it as ASCII. */
export const shortProcessName = ({ identity }: Runtime): string =>
  identity.process.replace(/[^\w.:/-]/g, '_').slice(-64)

export function createLeaseNamer(runtime: Runtime, workerId: string): () => string {
  const suffix = `@${shortProcessName(runtime)}`
  let count = 0
  return () => `${workerId}.${(count++).toString(36)}${suffix}`
}

export const formatReceipt = (lease: string | undefined, number: number): string =>
  `${number}:${lease}`

export const parseWorkerId = (lease: string): string => lease.slice(0, lease.indexOf('.'))

export const parseProcessName = (leaseOrReceipt: string | undefined): string | undefined =>
  leaseOrReceipt?.split('@')[1]

/** Whether the job's previous lease expired. Maintenance then stores that lease in `receipt`. */
export const hasLostLease = ({ receipt }: StoredJob): boolean =>
  receipt?.includes('@') === true && !/^\d+:/.test(receipt)

/**
 * The receipt of a release for a quota: `0:WORKER.NUMBER:READY:STARTED`, and the process of the previous attempt. The lease has
 * overwritten since when the job is due, and whether it has ever started, so the receipt keeps both.
 */
export function formatDeferral(job: StoredJob): string {
  const { lease = '', receipt, readyAtMs, createdAtMs } = job
  const process = parseProcessName(receipt)
  const facts = [lease.split('@')[0], readyAtMs ?? createdAtMs, Number(mayHaveStarted(job))]
  return `0:${facts.join(':')}${process === undefined ? '' : `@${process}`}`
}

export function parseDeferral({
  receipt,
}: StoredJob): { readonly readyAtMs: number; readonly hasStarted: boolean } | undefined {
  if (!receipt?.startsWith('0:')) return undefined
  const [, , readyAtMs, started] = receipt.split(/[:@]/)
  return { readyAtMs: Number(readyAtMs), hasStarted: started === '1' }
}

/**
 * Whether a job that was just leased may have started before. The attempt count alone does not tell, because a shutdown,
 * `runLater`, `crashesMax` and `retry` all lower it.
 */
export function mayHaveStarted(job: StoredJob): boolean {
  const { attempt, receipt, entries, startedAtMs, changedAtMs } = job
  if (attempt > 1) return true
  // The receipt can be out of date, because a cancellation and `retry` do not replace it. They show in the journal instead.
  if (parseDeferral(job)?.hasStarted === false) return entries > 0
  // An earlier lease shows in its receipt, or in a `startedAtMs` from before the present lease.
  return receipt !== undefined || (startedAtMs ?? changedAtMs) < changedAtMs
}

/** The store sets `startedAtMs` at the first lease, which may only have been to read the job's quotas. */
export function readStartedAtMs(job: StoredJob): number | undefined {
  const wasOnlyDeferred = job.state !== 'running' && parseDeferral(job)?.hasStarted === false
  return wasOnlyDeferred ? undefined : job.startedAtMs
}

/**
 * The attempts of a job with its own `attemptsMax` are stored as the count minus an offset.
 *
 * A take increments the count, even if its response is lost. That must not use up the last attempt of a job that never ran. For
 * the worker's own limit, the take's `countedAttemptsMax` prevents it, but the store does not know the limit of a single job.
 * So the worker subtracts a second offset when the last attempt starts. With `attemptsMax: 3`:
 *
 * | the take returns | what has happened | `decodeTakenAttempt` |
 * | --- | --- | --- |
 * | `3 - offset` | two attempts have failed | 3 |
 * | `4 - offset` | the third was leased, but never started | 3 again |
 * | `4 - 2 * offset` | the third started, and its worker crashed | 4, so the job fails |
 *
 * The offset is a power of two above every valid `attemptsMax`, so a bit mask removes it.
 */
const offset = 2 ** 21

/** The `countedAttemptsMax` of a take that must count no attempt. It is below every stored count, also those with offsets. */
export const countsNoAttempt: number = -4 * offset

/** Returns the attempt count, whether or not it was stored with an offset. */
export const decodeAttempt = (stored: number): number => stored & (offset - 1)

export const encodeAttempt = (attempt: number, attemptsMax: number): number =>
  attempt - (attempt < attemptsMax ? offset : 2 * offset)

/**
 * Reads the job's own `attemptsMax` without `JSON.parse`, so that corrupt metadata fails only this job's attempt and not the
 * worker.
 */
export function readJobAttemptsMax(
  { meta }: StoredJob,
  childAttemptsMax: number | undefined,
): number | undefined {
  if (meta === '{}') return undefined
  const digits = /"attemptsMax" ?: ?(\d+)/.exec(meta)?.[1]
  if (digits !== undefined) return Number(digits)
  return /"parent" ?:/.test(meta) ? childAttemptsMax : undefined
}

/** The number of the attempt for which a job was just leased. It is above the limit only if the last attempt has started. */
export function decodeTakenAttempt(stored: number, attemptsMax: number | undefined): number {
  const hasLastStarted = stored < -offset
  return hasLastStarted || attemptsMax === undefined
    ? decodeAttempt(stored)
    : Math.min(decodeAttempt(stored), attemptsMax)
}
