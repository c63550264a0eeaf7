/**
 * How the attempts of a job with its own `attemptsMax` are stored: as the count minus an offset.
 *
 * The number is negative because a worker of release 0.3 fails any job whose count is above its own limit. And the offset says
 * whether the last attempt has started, which a take cannot tell because the store does not know the job's limit.
 */
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'

const offset = 2 ** 21

/** Returns the attempt count, whether or not it was stored with an offset. */
export const decodeAttempt = (stored: number): number => stored & (offset - 1)

export const encodeAttempt = (attempt: number, attemptsMax: number): number =>
  attempt - (attempt < attemptsMax ? offset : 2 * offset)

/**
 * Reads the job's own `attemptsMax` without `JSON.parse`, so that corrupt metadata fails only this job's attempt and not the
 * worker.
 */
export function readJobAttemptsMax({ meta }: StoredJob): number | undefined {
  const digits = meta === '{}' ? undefined : /"attemptsMax" ?: ?(\d+)/.exec(meta)?.[1]
  return digits === undefined ? undefined : Number(digits)
}

/** The number of the attempt for which a job was just leased. It is above the limit only if the last attempt has started. */
export function decodeTakenAttempt(stored: number, attemptsMax: number | undefined): number {
  const hasLastStarted = stored < -offset
  return hasLastStarted || attemptsMax === undefined
    ? decodeAttempt(stored)
    : Math.min(decodeAttempt(stored), attemptsMax)
}
