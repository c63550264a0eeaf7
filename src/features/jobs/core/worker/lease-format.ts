/**
 * Stored formats: what a worker encodes in the fields `lease`, `receipt` and `attempt` of a job.
 *
 * A lease is `WORKER.NUMBER@PROCESS`, and the receipt of a write under it is `NUMBER:LEASE`. The store keeps both with the job, so
 * they record which process ran it without a further write. Those of release 0.3 name no process.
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
 * How the attempts of a job with its own `attemptsMax` are stored: as the count minus an offset.
 *
 * The number is negative, and the offset says
 * whether the last attempt has started, which a take cannot tell because the store does not know the job's limit.
 */
const offset = 2 ** 21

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
