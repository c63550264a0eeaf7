/**
 * The `forkOf` of a fork's metadata, a stored format: `ID@CREATED:CONTINUATIONS:CUT`. It names the point of the original at
 * which the copy ends, and so shows whether the fork's journal is complete.
 */
import { HoldfastError } from '../../errors.ts'
import type { StoredJob } from '../../ports/jobs/stored-job.ts'
import type { History } from './replay/history.ts'

export const formatForkOf = (origin: StoredJob, history: History, cut: number): string =>
  `${origin.id}@${origin.createdAtMs}:${history.continuations}:${cut}`

/** A `forked` entry before the cut is a copy of the original's. A continuation of the fork removes its own. */
export function isIncompleteFork(forkOf: string | undefined, history: History): boolean {
  const point = forkOf?.match(/:(\d+):(\d+)$/)
  if (!point) return false
  return history.continuations <= Number(point[1]) && (history.fork?.at ?? -1) < Number(point[2])
}

export function incompleteForkError(id: string, remedy: string): HoldfastError {
  const message = `the fork "${id}" has an incomplete history, and has run nothing; ${remedy}`
  return new HoldfastError('fork-incomplete', 'not-applied', message, { details: { id } })
}
